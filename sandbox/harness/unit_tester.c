// Guard of unit_tester.sh. Records the tester's name if its main returns 0, or the address of the code that calls exit(0).
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

int __real_main(int count, char **arguments, char **environment);
_Noreturn void __real_exit(int code);

// The tester's own process. Its children can exit as they like.
static pid_t tester;

static void record(int code, const char *ender) {
    FILE *file = code == 0 && getpid() == tester ? fopen(getenv("QUORUN_ENDED"), "w") : NULL;
    if (file) {
        fputs(ender, file);
        fclose(file);
    }
}

int __wrap_main(int count, char **arguments, char **environment) {
    tester = getpid();
    int code = __real_main(count, arguments, environment);
    record(code, getenv("QUORUN_TESTER"));
    return code;
}

_Noreturn void __wrap_exit(int code) {
    // The address behind a call that never returns can belong to the next function.
    char caller[32];
    snprintf(caller, sizeof caller, "%p", (void *)((char *)__builtin_return_address(0) - 1));
    record(code, caller);
    __real_exit(code);
}
