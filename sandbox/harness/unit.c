// Stands between RUN_TEST and Unity, to name each test before it runs and to pass over those that have run.
#include <stdio.h>
#include <stdlib.h>

void __real_UnityDefaultTestRun(void (*test)(void), const char *name, int line) __attribute__((weak));

void __wrap_UnityDefaultTestRun(void (*test)(void), const char *name, int line) {
    static int count;
    if (count++ >= atoi(getenv("QUORUN_BEGUN"))) {
        printf("# begin: %s\n", name);
        __real_UnityDefaultTestRun(test, name, line);
    }
}
