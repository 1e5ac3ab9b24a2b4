/* Preloaded library that lets a JVM start ahead of its program. The JVM waits when its class loader first looks for a file. */
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "hook.h"

static atomic_bool must_wait;

/* Returns whether an option names no file. A JVM reads archives, agents and files of options early in its start. */
static bool is_setting(const char *option) {
    static const char *const beginnings[] = {"-XX:+", "-XX:-", "-Xshare:", "-Xss", "-Xm", "-ea", "-client", "-Xlog:cds=off"};
    for (size_t i = 0; i < sizeof beginnings / sizeof *beginnings; i++)
        if (strncmp(option, beginnings[i], strlen(beginnings[i])) == 0) return true;
    const char *value = strchr(option, '=');
    return value != NULL && value[strspn(value, "=0123456789kmg")] == '\0';
}

__attribute__((constructor)) static void start(int argc, char **argv) {
    if (take_role() != ZYGOTE) return;
    hide_variables();
    bool can_start = getenv("CLASSPATH") == NULL && strstr(argv[argc - 1], ".java") == NULL;
    for (int i = 1; i < argc - 1; i++) can_start &= is_setting(argv[i]);
    must_wait = can_start;
    if (!can_start) wait_as_zygote();
}

int stat64(const char *path, struct stat64 *status) {
    if (must_wait && strstr(path, ".class") != NULL && atomic_exchange(&must_wait, false)) wait_as_zygote();
    return ORIGINAL(stat64)(path, status);
}
