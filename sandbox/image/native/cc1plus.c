/* Starts GCC's C++ compiler with the largest precompiled header that a program includes anyway. g++ finds this through
 * COMPILER_PATH.
 *
 * GCC itself uses a precompiled header only in place of the first include. But standard headers may be included in any order and
 * more than once. So if a source begins with nothing but standard headers, any of them can be included first, and the program
 * sees the same names.
 *
 * With -DQUORUN_OLD_GCC, two mistakes of beginners pass as they did up to GCC 12: a missing `return`, and a missing <cstdint>.
 * A macro asks for this, because the compiler of a node without this image may reject the option.
 *
 * If the image was built without a library that a program fails to include, this also says so.
 */
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#define HEADERS "/usr/local/lib/quorun/headers/"
#define OLD_HEADERS HEADERS "old"
#define MISSING "/usr/local/lib/quorun/missing"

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

static bool is_source(const char *word) {
    const char *end = strrchr(word, '.');
    return end && (!strcmp(end, ".cpp") || !strcmp(end, ".cc") || !strcmp(end, ".cxx"));
}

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
        if (!source && is_source(*word)) source = *word;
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

enum { TEXT = 16384 };

/* Reads the beginning of a file. The text stays empty if there is none. */
static void read_start(const char *path, char text[TEXT]) {
    FILE *file = path ? fopen(path, "re") : NULL;
    if (file) text[fread(text, 1, TEXT - 1, file)] = 0;
}

static char *precompiled_for(const char *source) {
    static char text[TEXT], found[TEXT];
    read_start(source, text);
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

/* Returns the name of a library that a source mentions, and that neither the image nor the job has. */
static const char *missing_library(char **argv) {
    static char missing[TEXT], text[TEXT];
    read_start(MISSING, missing);
    for (char **word = argv + 1; *missing && *word; word++) {
        if (!is_source(*word)) continue;
        read_start(*word, text);
        if (strstr(missing, "testlib.h:") && strstr(text, "testlib.h") && access("testlib.h", F_OK)) return "testlib.h";
        if (strstr(missing, "ac-library:") && strstr(text, "atcoder/") && access("atcoder", F_OK)) return "ac-library";
        break;
    }
    return NULL;
}

/* Returns in a child process. The parent ends as the child does, and names the library if the child has failed. */
static void name_after_failure(const char *library) {
    int status;
    pid_t child = fork();
    if (child <= 0 || waitpid(child, &status, 0) < 0) return;
    if (WIFSIGNALED(status)) raise(WTERMSIG(status));
    if (status == 0) exit(0);
    fprintf(stderr, "note: %s could not be downloaded when this image was built. Submit it with the program, or have the "
                    "operator run `quorun images` again.\n", library);
    exit(WEXITSTATUS(status));
}

static bool has_word(char **argv, const char *word) {
    while (*argv && strcmp(*argv, word)) argv++;
    return *argv;
}

int main(int argc, char **argv) {
    char *header = precompiled_for(source_of(argv));
    const char *library = missing_library(argv);
    if (library) name_after_failure(library);

    char *command[argc + 6];
    memcpy(command, argv, argc * sizeof *argv);
    command[0] = COMPILER;
    if (header) {
        command[argc++] = "-include";
        command[argc++] = header;
    }
    if (has_word(argv, "QUORUN_OLD_GCC")) {
        command[argc++] = "-fno-unreachable-traps";
        command[argc++] = "-isystem" OLD_HEADERS;
        /* The precompiled header was made without the old ones. */
        if (header) command[argc++] = "-includebits/char_traits.h";
    }
    command[argc] = NULL;
    execv(COMPILER, command);
    perror(COMPILER);
    return 1;
}
