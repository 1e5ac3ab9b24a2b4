/* Starts GCC's C++ compiler with the largest precompiled header that a program includes anyway. g++ finds this through
 * COMPILER_PATH.
 *
 * GCC itself uses a precompiled header only in place of the first include. But standard headers may be included in any order and
 * more than once. So if a source begins with nothing but standard headers, any of them can be included first, and the program
 * sees the same names.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define HEADERS "/usr/local/lib/quorun/headers/"

/* Precompiled headers, the largest first, with the headers in each. */
static const struct {
    char *path;
    const char *parts[4];
} PRECOMPILED[] = {
    {ALL_HEADERS, {"<bits/stdc++.h>"}},
    {HEADERS "algorithm-iostream-vector.h", {"<algorithm>", "<iostream>", "<vector>"}},
    {HEADERS "iostream.h", {"<iostream>"}},
};

/* Standard headers with a dot in their name. */
static const char DOTTED[] = "<bits/stdc++.h><assert.h><ctype.h><errno.h><float.h><inttypes.h><limits.h><math.h><stdarg.h>"
                             "<stdbool.h><stddef.h><stdint.h><stdio.h><stdlib.h><string.h><time.h>";

static bool starts_with(const char *text, const char *start) { return strncmp(text, start, strlen(start)) == 0; }

/* Returns the source file, or NULL if an option may change what an include means, or outputs the includes. */
static const char *source_of(char **argv) {
    static const char *const OBSTACLES[] = {"-I", "-i", "-E", "-M", "-nostdinc", "-fpreprocessed", "-fmodule", "--", "@"};
    const char *source = NULL;
    if (getenv("CPATH") || getenv("CPLUS_INCLUDE_PATH")) return NULL;
    for (char **word = argv + 1; *word; word++) {
        if (!strcmp(*word, "-imultiarch") || !strcmp(*word, "-iquote")) continue;
        for (size_t i = 0; i < sizeof OBSTACLES / sizeof *OBSTACLES; i++) {
            if (starts_with(*word, OBSTACLES[i])) return NULL;
        }
        const char *end = strrchr(*word, '.');
        if (!source && end && (!strcmp(end, ".cpp") || !strcmp(end, ".cc") || !strcmp(end, ".cxx"))) source = *word;
    }
    return source;
}

/* Appends the standard headers with which a text begins to `found`. */
static void leading_headers(char *text, char *found) {
    /* A backslash, also as a trigraph, can continue a comment or split its end. */
    text[strcspn(text, "\\")] = 0;
    char *trigraph = strstr(text, "?\?/");
    if (trigraph) *trigraph = 0;
    for (;;) {
        text += strspn(text, " \t\r\n");
        char name[64], header[68];
        int length = 0;
        if (starts_with(text, "//")) {
            text += strcspn(text, "\r\n");
        } else if (starts_with(text, "/*") && strstr(text + 2, "*/")) {
            text = strstr(text + 2, "*/") + 2;
        } else if (sscanf(text, "# include <%63[a-z_+./]>%n", name, &length) == 1 && length > 0) {
            sprintf(header, "<%s>", name);
            if (strpbrk(name, "./") && !strstr(DOTTED, header)) return;
            strcat(found, header);
            text += length;
            /* GCC ignores the rest of the line. */
            if (text[strspn(text, " \t")] == '#') return;
        } else {
            return;
        }
    }
}

static char *precompiled_for(const char *source) {
    static char text[16384], found[sizeof text];
    FILE *file = source ? fopen(source, "re") : NULL;
    if (!file || fread(text, 1, sizeof text - 1, file) == 0) return NULL;
    leading_headers(text, found);
    /* GCC finds this one itself. */
    if (starts_with(found, "<bits/stdc++.h>")) return NULL;
    for (size_t i = 0; i < sizeof PRECOMPILED / sizeof *PRECOMPILED; i++) {
        const char *const *part = PRECOMPILED[i].parts;
        while (*part && strstr(found, *part)) part++;
        if (!*part) return PRECOMPILED[i].path;
    }
    return NULL;
}

int main(int argc, char **argv) {
    char *header = precompiled_for(source_of(argv));
    char *command[argc + 3];
    memcpy(command, argv, argc * sizeof *argv);
    command[0] = COMPILER;
    command[argc] = header ? "-include" : NULL;
    command[argc + 1] = header;
    command[argc + 2] = NULL;
    execv(COMPILER, command);
    perror(COMPILER);
    return 1;
}
