// The headers that problems assume in C, and its conversions for a signature. The program may keep or free its arguments, and its
// results may be static, so nothing is freed here.
#pragma GCC system_header
#ifndef _DEFAULT_SOURCE
#define _DEFAULT_SOURCE
#endif
#include <assert.h>
#include <ctype.h>
#include <float.h>
#include <inttypes.h>
#include <limits.h>
#include <math.h>
#include <signal.h>
#include <stdarg.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#if __has_include(<uthash.h>)
#include <uthash.h>
#endif

#pragma GCC push_options
#pragma GCC optimize("O0")
#include "protocol.h"

static inline char *quorun_read_string(void) {
    if (quorun_read_null()) return NULL;
    size_t length;
    char *text = quorun_read_text(&length);
    if (memchr(text, 0, length)) quorun_io.failure = "?an argument has the character NUL, which ends a string in C";
    return strndup(text, length);
}

static inline void quorun_write_string(const char *text) {
    if (text) quorun_write_text(text, strlen(text));
    else quorun_write_null();
}

/// Copies the string of a round trip, so that it carries nothing but its text.
static inline char *quorun_encoded(const char *text) {
    if (!text) quorun_io.failure = "!the encoded value is NULL, and should be a string";
    return text ? strdup(text) : NULL;
}

/// Begins a list, and returns how many items are to be written.
static inline int quorun_begin_list(int size) {
    quorun_put("[");
    if (size < 0) quorun_io.failure = "!the size of an array is negative";
    return size > 0 && quorun_admit(size) ? size : 0;
}
#pragma GCC pop_options

/// Number of zeros behind an array. With one, an array of characters is also a string. In others it would hide a mistake from the sanitizer.
#ifdef __SANITIZE_ADDRESS__
#define QUORUN_SPARE(items) _Generic(*items, char: 1u, default: 0u)
#else
#define QUORUN_SPARE(items) 1u
#endif

/// The last argument reads `items[index]`.
#define QUORUN_READ_LIST(items, size, index, ...)              \
    size = quorun_read_length();                               \
    items = calloc(size + QUORUN_SPARE(items), sizeof *items); \
    for (int index = 0; index < size; index++) { __VA_ARGS__ }

/// The last argument reads `rows[index]` and `sizes[index]`.
#define QUORUN_READ_GRID(rows, size, sizes, index, ...)        \
    size = quorun_read_length();                               \
    rows = calloc(size + QUORUN_SPARE(rows), sizeof *rows);    \
    sizes = calloc(size + QUORUN_SPARE(sizes), sizeof *sizes); \
    for (int index = 0; index < size; index++) { __VA_ARGS__ }

/// The last argument writes the item at `index`.
#define QUORUN_WRITE_LIST(size, index, ...)                                                  \
    for (int index = 0, end = quorun_begin_list(size); index < end; index++) { __VA_ARGS__ } \
    quorun_close("],");

// Solutions for GCC before 14 have these mistakes, which were warnings. The calls of the program restore them as errors.
#pragma GCC diagnostic push
#pragma GCC diagnostic warning "-Wimplicit-function-declaration"
#pragma GCC diagnostic warning "-Wimplicit-int"
#pragma GCC diagnostic warning "-Wincompatible-pointer-types"
#pragma GCC diagnostic warning "-Wint-conversion"
#if __GNUC__ >= 14
#pragma GCC diagnostic warning "-Wreturn-mismatch"
#endif
