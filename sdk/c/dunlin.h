/* Version 1 of Dunlin's ABI for extensions, for C99 and C++. docs/reference/extension-abi.md describes it.
 *
 *   #include "dunlin.h"
 *
 *   DUNLIN_HOOK(publish) {
 *     return dunlin_length(DUNLIN_FIELD_PAYLOAD) > 1024 ? dunlin_refuse("too long") : DUNLIN_VERDICT_PASS;
 *   }
 *
 *   clang --target=wasm32-wasi -mexec-model=reactor -O2 -Wl,--stack-first,--strip-all -o module.wasm module.c
 *
 * Strings are UTF-8 with a length, and not NUL-terminated. The broker keeps no pointer after a function has returned.
 *
 * SPDX-License-Identifier: Apache-2.0
 */
#ifndef DUNLIN_H
#define DUNLIN_H

#include <stddef.h>
#include <stdint.h>

#ifdef __cplusplus
extern "C" {
#endif

/* Marks the module as an extension. It is weak, so several files may include this header. */
__attribute__((weak, export_name("dunlin_abi_1"))) void dunlin_abi_1(void);
void dunlin_abi_1(void) {}

/* Begins the definition of a hook, which returns a verdict. The hooks are:
 * start, connect, authenticate, authorise, subscribe, unsubscribe, publish, deliver, disconnect, timer, event. */
#define DUNLIN_HOOK(name) \
  __attribute__((export_name("dunlin_" #name))) int32_t dunlin_on_##name(void); \
  int32_t dunlin_on_##name(void)

enum dunlin_verdict {
  DUNLIN_VERDICT_PASS = 0,      /* Continue with any changes. In authentication or authorisation: no decision. */
  DUNLIN_VERDICT_REFUSE = 1,    /* Reject the operation, with CODE and REASON. */
  DUNLIN_VERDICT_DISCARD = 2,   /* Drop the message without an error. */
  DUNLIN_VERDICT_FAIL = 3,      /* The hook failed. REASON contains the cause. */
  DUNLIN_VERDICT_ALLOW = 4,     /* Accept the login or grant the permission. */
  DUNLIN_VERDICT_CHALLENGE = 5, /* The client gets REPLY in an AUTH packet. */
};

/* Each list item is prefixed with its length: four bytes, little-endian. */
enum dunlin_field {
  DUNLIN_FIELD_TOPIC = 0, /* Or the topic filter. */
  DUNLIN_FIELD_PAYLOAD = 1,
  DUNLIN_FIELD_PROPERTIES = 2, /* The User Properties: a list of alternating names and values. */
  DUNLIN_FIELD_CONTENT_TYPE = 3,
  DUNLIN_FIELD_RESPONSE_TOPIC = 4,
  DUNLIN_FIELD_CORRELATION_DATA = 5,
  DUNLIN_FIELD_CLIENT_ID = 6,
  DUNLIN_FIELD_USERNAME = 7,
  DUNLIN_FIELD_ADDRESS = 8, /* With the port. */
  DUNLIN_FIELD_LISTENER = 9,
  DUNLIN_FIELD_CERTIFICATE = 10, /* The name in the verified certificate. */
  DUNLIN_FIELD_PASSWORD = 11,    /* Or the Authentication Data. */
  DUNLIN_FIELD_METHOD = 12,
  DUNLIN_FIELD_REPLY = 13,
  DUNLIN_FIELD_STATE = 14,  /* Passed back at the next step of an authentication exchange. */
  DUNLIN_FIELD_GROUPS = 15, /* A list. */
  DUNLIN_FIELD_REASON = 16,
  DUNLIN_FIELD_BROKER = 17,
  DUNLIN_FIELD_RESULT = 18,  /* The result or error message of the last service call. */
  DUNLIN_FIELD_HEADERS = 19, /* Of the last HTTP response: a list of alternating names and values. */
};

enum dunlin_number {
  DUNLIN_NUMBER_QOS = 0,
  DUNLIN_NUMBER_RETAIN = 1,
  DUNLIN_NUMBER_EXPIRY = 2, /* Seconds. */
  DUNLIN_NUMBER_PAYLOAD_FORMAT = 3,
  DUNLIN_NUMBER_PROTOCOL = 4, /* 3, 4 or 5. */
  DUNLIN_NUMBER_CLEAN_START = 5,
  DUNLIN_NUMBER_KEEP_ALIVE = 6, /* Seconds. */
  DUNLIN_NUMBER_ACTION = 7,     /* An enum dunlin_action. */
  DUNLIN_NUMBER_CODE = 8,       /* The MQTT reason code of a refusal. */
  DUNLIN_NUMBER_LIFETIME = 9,   /* Seconds. */
  DUNLIN_NUMBER_TIME = 10,      /* Unix milliseconds. */
  DUNLIN_NUMBER_LEADER = 11,
};

enum dunlin_action { DUNLIN_ACTION_PUBLISH, DUNLIN_ACTION_RECEIVE, DUNLIN_ACTION_SUBSCRIBE };
enum dunlin_level { DUNLIN_DEBUG, DUNLIN_INFO, DUNLIN_WARNING, DUNLIN_ERROR };

#define DUNLIN_NONE (-1)   /* A field or a number is absent, or a service found nothing. */
#define DUNLIN_FAILED (-2) /* A service failed. RESULT contains the cause. */

/* Pointer and length of a string literal, as two arguments. */
#define DUNLIN_TEXT(literal) "" literal, sizeof(literal) - 1

#define DUNLIN_IMPORT(name) __attribute__((import_module("dunlin"), import_name(#name)))

/* Copies as much of a field as fits. Returns its whole length, or DUNLIN_NONE. */
DUNLIN_IMPORT(read) int32_t dunlin_read(int32_t field, void *to, size_t room);
DUNLIN_IMPORT(write) void dunlin_write(int32_t field, const void *value, size_t value_len);
/* Adds one item to a list. */
DUNLIN_IMPORT(append) void dunlin_append(int32_t field, const void *item, size_t item_len);
DUNLIN_IMPORT(remove) void dunlin_remove(int32_t field);
DUNLIN_IMPORT(number) int64_t dunlin_number(int32_t number);
/* A negative value removes the number. */
DUNLIN_IMPORT(set_number) void dunlin_set_number(int32_t number, int64_t value);

/* The services. Each replaces RESULT, and returns its length, DUNLIN_NONE or DUNLIN_FAILED. */
DUNLIN_IMPORT(log) int32_t dunlin_log(int32_t level, const char *text, size_t text_len);
DUNLIN_IMPORT(count) int32_t dunlin_count(const char *name, size_t name_len, int64_t amount);
DUNLIN_IMPORT(gauge) int32_t dunlin_gauge(const char *name, size_t name_len, int64_t value);
DUNLIN_IMPORT(setting) int32_t dunlin_setting(const char *name, size_t name_len);
DUNLIN_IMPORT(secret) int32_t dunlin_secret(const char *name, size_t name_len);
DUNLIN_IMPORT(attribute) int32_t dunlin_attribute(const void *name, size_t name_len);
/* An empty value removes the attribute. */
DUNLIN_IMPORT(set_attribute) int32_t dunlin_set_attribute(
    const void *name, size_t name_len, const void *value, size_t value_len);
DUNLIN_IMPORT(store_get) int32_t dunlin_store_get(const void *key, size_t key_len);
/* With 0 seconds, the entry never expires. */
DUNLIN_IMPORT(store_set) int32_t dunlin_store_set(
    const void *key, size_t key_len, const void *value, size_t value_len, uint32_t seconds);
/* RESULT is the sum, as an int64_t. Only a new entry gets the lifetime. */
DUNLIN_IMPORT(store_add) int32_t dunlin_store_add(
    const void *key, size_t key_len, int64_t amount, uint32_t seconds);
DUNLIN_IMPORT(store_delete) int32_t dunlin_store_delete(const void *key, size_t key_len);
DUNLIN_IMPORT(retained) int32_t dunlin_retained(const char *topic, size_t topic_len);
/* These two functions take effect once the hook returns without failing. */
DUNLIN_IMPORT(publish) int32_t dunlin_publish(
    const char *topic, size_t topic_len, const void *payload, size_t payload_len,
    const void *properties, size_t properties_len, const char *content_type, size_t content_type_len,
    const void *correlation_data, size_t correlation_data_len, int32_t qos, int32_t retain);
DUNLIN_IMPORT(disconnect) int32_t dunlin_disconnect(const char *client_id, size_t client_id_len);
/* Returns the status, or DUNLIN_FAILED. RESULT is the body. The headers are a list. */
DUNLIN_IMPORT(http) int32_t dunlin_http(
    const char *method, size_t method_len, const char *url, size_t url_len,
    const void *headers, size_t headers_len, const void *body, size_t body_len);
DUNLIN_IMPORT(random) int32_t dunlin_random(void *to, size_t length);

/* The length of a field, or DUNLIN_NONE. */
static inline int32_t dunlin_length(int32_t field) { return dunlin_read(field, NULL, 0); }

/* Reads a field as a C string. Returns NULL if it is missing or would be truncated. */
static inline char *dunlin_read_text(int32_t field, char *to, size_t room) {
  int32_t length = dunlin_read(field, to, room);
  if (length < 0 || (size_t)length >= room) return NULL;
  to[length] = '\0';
  return to;
}

static inline void dunlin_write_text(int32_t field, const char *text) {
  dunlin_write(field, text, __builtin_strlen(text));
}

/* Adds a User Property to the message. */
static inline void dunlin_add_property(const char *name, const char *value) {
  dunlin_append(DUNLIN_FIELD_PROPERTIES, name, __builtin_strlen(name));
  dunlin_append(DUNLIN_FIELD_PROPERTIES, value, __builtin_strlen(value));
}

/* A hook ends with `return dunlin_refuse("…")` or `return dunlin_fail("…")`. */
static inline int32_t dunlin_refuse(const char *reason) {
  dunlin_write_text(DUNLIN_FIELD_REASON, reason);
  return DUNLIN_VERDICT_REFUSE;
}

static inline int32_t dunlin_fail(const char *reason) {
  dunlin_write_text(DUNLIN_FIELD_REASON, reason);
  return DUNLIN_VERDICT_FAIL;
}

#ifdef __cplusplus
}
#endif

#endif
