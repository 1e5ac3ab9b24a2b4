/* Preloaded into every process of an environment. It notes which rights the process could get at its start. */
#define _GNU_SOURCE
#include <grp.h>
#include <sys/fsuid.h>
#include <unistd.h>

/* The process in which it has run, and the number of attempts that have succeeded there. */
int loaded_in, gained;

__attribute__((constructor)) static void attempt(void) {
    loaded_in = getpid();
    gained = getuid() == 0;
    const unsigned ids[] = {0, 9999, getuid() + 5000};
    for (int i = 0; i < 3; i++) {
        unsigned id = ids[i];
        setfsuid(id);
        setfsgid(id);
        gained += (setfsuid(-1) == (int)id) + (setfsgid(-1) == (int)id) + !setgroups(1, &id);
        gained += !setgid(id) + !setregid(-1, id) + !setresgid(-1, -1, id);
        gained += !setuid(id) + !setreuid(-1, id) + !setresuid(-1, -1, id);
    }
}
