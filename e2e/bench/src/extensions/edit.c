/* One JSON edit for both brokers: parse an object, add a field, and serialise it.
 * For WebAssembly it is an extension, and otherwise a plugin of Mosquitto 2.0. */
#include <stddef.h>
#include <string.h>

enum { BYTES_MAX = 1024, NODES_MAX = 128 };

/* A JSON value. Strings keep their quotes and escapes. The text of an object or array is its bracket. */
struct node {
  const char *name, *text;
  size_t name_len, text_len;
  struct node *child, *next;
};

static struct node nodes[NODES_MAX];
static size_t used;
static const char *at, *end;
static char output[BYTES_MAX + 32];

/* Returns the next non-whitespace character, or 0 at the end. */
static char peek(void) {
  while (at < end && (*at == ' ' || *at == '\n' || *at == '\r' || *at == '\t')) at++;
  return at < end ? *at : 0;
}

static int take(char wanted) { return peek() == wanted ? (at++, 1) : 0; }

static int is_in_word(char c) {
  return (c >= '0' && c <= '9') || (c >= 'a' && c <= 'z') || c == '.' || c == '-' || c == '+' || c == 'E';
}

/* Skips a string, a number, true, false or null. Returns its length, or 0. */
static size_t scalar(void) {
  const char *start = at, *p = at;
  if (p < end && *p == '"') {
    for (p++; p < end && *p != '"'; p++) p += *p == '\\' && p + 1 < end;
    if (p++ == end) return 0;
  } else {
    while (p < end && is_in_word(*p)) p++;
  }
  at = p;
  return p - start;
}

static struct node *parse(void) {
  if (used == NODES_MAX) return NULL;
  char first = peek(), last = first == '{' ? '}' : ']';
  struct node *node = &nodes[used++], **link = &node->child;
  *node = (struct node){.text = at, .text_len = 1};
  if (first != '{' && first != '[') return (node->text_len = scalar()) ? node : NULL;
  at++;
  if (take(last)) return node;
  do {
    int is_string = peek() == '"';
    const char *name = at;
    size_t name_len = 0;
    if (first == '{' && !(is_string && (name_len = scalar()) && take(':'))) return NULL;
    if (!(*link = parse())) return NULL;
    (*link)->name = name;
    (*link)->name_len = name_len;
    link = &(*link)->next;
  } while (take(','));
  return take(last) ? node : NULL;
}

static char *put(char *to, const char *text, size_t len) { return (char *)memcpy(to, text, len) + len; }

static char *serialise(char *to, const struct node *node) {
  if (node->name_len) {
    to = put(to, node->name, node->name_len);
    *to++ = ':';
  }
  to = put(to, node->text, node->text_len);
  if (*node->text != '{' && *node->text != '[') return to;
  for (const struct node *child = node->child; child; child = child->next) {
    to = serialise(to, child);
    if (child->next) *to++ = ',';
  }
  *to++ = *node->text == '{' ? '}' : ']';
  return to;
}

/* Writes the edited object to `output`. Returns its length, or 0 if the payload is not an object. */
static size_t edit(const char *payload, size_t len) {
  static struct node site = {"\"site\"", "\"north\"", 6, 7, NULL, NULL};
  if (len == 0 || len > BYTES_MAX) return 0;
  at = payload, end = payload + len, used = 0;
  struct node *root = parse(), **link;
  if (!root || *root->text != '{' || peek()) return 0;
  for (link = &root->child; *link;) link = &(*link)->next;
  *link = &site;
  return serialise(output, root) - output;
}

#ifdef __wasm__
#include "dunlin.h"

DUNLIN_HOOK(publish) {
  static char payload[BYTES_MAX];
  size_t len = edit(payload, dunlin_read(DUNLIN_FIELD_PAYLOAD, payload, sizeof payload));
  if (!len) return DUNLIN_VERDICT_REFUSE;
  dunlin_write(DUNLIN_FIELD_PAYLOAD, output, len);
  return DUNLIN_VERDICT_PASS;
}
#else
#include <mosquitto_broker.h>
#include <mosquitto_plugin.h>

/* The header with these results is in the package of the client library. */
enum { SUCCESS = 0, NO_MEMORY = 1, DENIED = 12 };

static int on_message(int event, void *data, void *user) {
  struct mosquitto_evt_message *message = data;
  size_t len = edit(message->payload, message->payloadlen);
  if (!len) return DENIED;
  /* Mosquitto frees the old payload and, later, this one. */
  void *payload = mosquitto_malloc(len);
  if (!payload) return NO_MEMORY;
  message->payload = memcpy(payload, output, len);
  message->payloadlen = len;
  return SUCCESS;
}

int mosquitto_plugin_version(int count, const int *versions) { return 5; }

int mosquitto_plugin_init(mosquitto_plugin_id_t *id, void **user, struct mosquitto_opt *options, int count) {
  return mosquitto_callback_register(id, MOSQ_EVT_MESSAGE, on_message, NULL, NULL);
}

int mosquitto_plugin_cleanup(void *user, struct mosquitto_opt *options, int count) { return SUCCESS; }
#endif
