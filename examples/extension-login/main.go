// An extension that authenticates a client's username and password with an HTTP service.
package main

import (
	"encoding/base64"
	"strconv"
	"strings"
)

const loginBytesMax = 4096

// Each instance has globals of its own, and runs start before any other hook.
var url, key string

//go:wasmexport dunlin_start
func start() verdict {
	url, key = setting("url"), strings.TrimSpace(secret("key"))
	if url == "" || key == "" {
		return verdictFail.because("give it the setting url and the secret key")
	}
	return verdictPass
}

//go:wasmexport dunlin_authenticate
func authenticate() verdict {
	name, _ := read(fieldUsername)
	password, hasPassword := read(fieldPassword)
	_, hasMethod := read(fieldMethod)
	// In Basic authentication a colon ends the name, so the service would check another user.
	if name == "" || strings.Contains(name, ":") || !hasPassword || hasMethod {
		return verdictPass
	}
	// An oversized request would count as a failure, and failures pause the extension for all clients.
	if len(name)+len(password) > loginBytesMax {
		return verdictRefuse.because("name and password are too long")
	}

	login := base64.StdEncoding.EncodeToString([]byte(name + ":" + password))
	status, body, err := get(url, "Authorization", "Basic "+login, "X-Api-Key", key)
	switch {
	case err != nil:
		return verdictFail.because(err.Error())
	case status == 200:
		for group := range strings.Lines(body) {
			if group = strings.TrimSpace(group); group != "" {
				appendItem(fieldGroups, group)
			}
		}
		return verdictAllow
	case status == 401:
		return verdictRefuse.because("wrong name or password")
	case status == 404:
		return verdictPass
	default:
		return verdictFail.because("the login service answered " + strconv.Itoa(status))
	}
}

// A library needs this function, and never runs it.
func main() {}
