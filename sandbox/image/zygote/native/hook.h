/* Functions with which an interpreter waits as a template, from which programs are forked. */
#pragma once

#include <dlfcn.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* The function that a preloaded library's own function of this name stands before. */
#define ORIGINAL(name) \
    ({ \
        static typeof(name) *original; \
        if (original == NULL) original = dlsym(RTLD_NEXT, #name); \
        original; \
    })

#pragma GCC visibility push(hidden)

/* Callbacks of a template. Each may be null. */
struct callbacks {
    /* Imports an entry of `preload`. */
    void (*import)(const char *name);
    void (*before_fork)(void), (*in_parent)(void), (*in_child)(void);
    /* Takes page faults in a spare, before its program is known. */
    void (*rehearse)(void);
    /* Set of the descriptors below 64 that stay open in a program's process. The hook must replace them before the program begins. */
    uint64_t kept_descriptors;
    /* Memory that a warm-up has added, in KiB. Programs are not charged for it. */
    int64_t warm_up_kb;
};

struct program {
    /* The whole command, with the interpreter. */
    int argc;
    char **argv;
    /* Strings that follow each other, each with its final NUL. */
    struct {
        const char *start;
        size_t size;
    } arguments, environment;
    bool has_terminal;
};

/* Serves the warden. The process must have one thread. Returns only in the process of a program, which has the user, limits,
 * descriptors, folder and environment of its job. One of the next two functions must follow. */
struct program serve_as_template(const struct callbacks *interpreter);

/* Tells the warden that the program begins. */
void begin_program(void);

/* Replaces the process by an interpreter of its own, which will say what is wrong, or can do more than this one. */
_Noreturn void start_plainly(char **argv);

/* Place of the socket after take_socket(). With more than 64 descriptors, the kernel would enlarge the table. */
enum { MOVED_SOCKET = 62 };

/* Returns whether the warden has started the process as a template. If so, moves the socket to the warden, so that the
 * interpreter's own descriptors get their usual numbers. */
bool take_socket(void);

#pragma GCC visibility pop
