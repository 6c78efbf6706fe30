/* Adds the time of its arrival to each message, as a User Property. */
#include <time.h>

#include "dunlin.h"

/* Each instance has globals of its own, and runs `start` before any other hook. */
static char property[64] = "timestamp";

DUNLIN_HOOK(start) {
  if (dunlin_setting(DUNLIN_TEXT("property")) == DUNLIN_NONE) return DUNLIN_VERDICT_PASS;
  if (!dunlin_read_text(DUNLIN_FIELD_RESULT, property, sizeof property)) {
    return dunlin_fail("the setting property must have at most 63 bytes");
  }
  return DUNLIN_VERDICT_PASS;
}

/* strftime and snprintf would take a hundred times the fuel. */
static void put_digits(char *to, int count, int value) {
  for (; count > 0; value /= 10) to[--count] = (char)('0' + value % 10);
}

DUNLIN_HOOK(publish) {
  int64_t now = dunlin_number(DUNLIN_NUMBER_TIME);
  time_t seconds = now / 1000;
  const struct tm *utc = gmtime(&seconds);

  char text[] = "0000-00-00T00:00:00.000Z";
  put_digits(text, 4, utc->tm_year + 1900);
  put_digits(text + 5, 2, utc->tm_mon + 1);
  put_digits(text + 8, 2, utc->tm_mday);
  put_digits(text + 11, 2, utc->tm_hour);
  put_digits(text + 14, 2, utc->tm_min);
  put_digits(text + 17, 2, utc->tm_sec);
  put_digits(text + 20, 3, (int)(now % 1000));
  dunlin_add_property(property, text);
  return DUNLIN_VERDICT_PASS;
}
