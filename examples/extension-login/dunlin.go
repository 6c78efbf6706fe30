// The part of Dunlin's ABI that this extension uses. docs/reference/extension-abi.md has the rest.

package main

import (
	"encoding/binary"
	"errors"
	"unsafe"
)

type verdict int32

const (
	verdictPass   verdict = 0
	verdictRefuse verdict = 1
	verdictFail   verdict = 3
	verdictAllow  verdict = 4
)

type field int32

const (
	fieldUsername field = 7
	fieldPassword field = 11
	fieldMethod   field = 12
	fieldGroups   field = 15
	fieldReason   field = 16
	fieldResult   field = 18
)

//go:wasmexport dunlin_abi_1
func abi() {}

// Go passes a string as a pointer and a length, which is what the ABI takes.

//go:wasmimport dunlin read
func hostRead(from field, to unsafe.Pointer, room int32) int32

//go:wasmimport dunlin write
func write(to field, value string)

//go:wasmimport dunlin append
func appendItem(to field, item string)

//go:wasmimport dunlin setting
func hostSetting(name string) int32

//go:wasmimport dunlin secret
func hostSecret(name string) int32

//go:wasmimport dunlin http
func hostHTTP(method, url, headers, body string) int32

// read returns a field, and whether it is present.
func read(from field) (string, bool) {
	length := hostRead(from, nil, 0)
	if length <= 0 {
		return "", length == 0
	}
	value := make([]byte, length)
	hostRead(from, unsafe.Pointer(&value[0]), length)
	return unsafe.String(&value[0], length), true
}

// result returns the result or error message of the last service call.
func result() string {
	value, _ := read(fieldResult)
	return value
}

// setting returns "" if the setting does not exist.
func setting(name string) string {
	hostSetting(name)
	return result()
}

// secret returns "" if the secret does not exist.
func secret(name string) string {
	hostSecret(name)
	return result()
}

// get makes an HTTP request. The headers are alternating names and values.
func get(url string, headers ...string) (status int, body string, err error) {
	var list []byte
	for _, item := range headers {
		list = append(binary.LittleEndian.AppendUint32(list, uint32(len(item))), item...)
	}
	if status = int(hostHTTP("GET", url, string(list), "")); status < 0 {
		return 0, "", errors.New(result())
	}
	return status, result(), nil
}

// because attaches a reason to a verdict.
func (v verdict) because(reason string) verdict {
	write(fieldReason, reason)
	return v
}
