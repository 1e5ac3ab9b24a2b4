// Runs a command as on a kernel that cannot have native nodes: poor_kernel KIND COMMAND...

#define _GNU_SOURCE
#include <err.h>
#include <errno.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <stddef.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { CREATE_RULESET = 444, LISTENER_DESCRIPTOR = 100 };

// Installs a filter that answers one system call with an action.
static int answer(unsigned call, unsigned action, unsigned flags) {
    struct sock_filter code[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, call, 0, 1),
        BPF_STMT(BPF_RET | BPF_K, action),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
    };
    struct sock_fprog filter = {.len = sizeof code / sizeof *code, .filter = code};
    prctl(PR_SET_NO_NEW_PRIVS, 1UL, 0UL, 0UL, 0UL);
    int result = syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, flags, &filter);
    if (result < 0) {
        err(125, "seccomp");
    }
    return result;
}

int main(int count, char **arguments) {
    const char *kind = count > 2 ? arguments[1] : "";
    if (strcmp(kind, "no-landlock") == 0) {
        answer(CREATE_RULESET, SECCOMP_RET_ERRNO | ENOSYS, 0);
    } else if (strcmp(kind, "landlock-off") == 0) {
        answer(CREATE_RULESET, SECCOMP_RET_ERRNO | EOPNOTSUPP, 0);
    } else if (strcmp(kind, "no-tracing") == 0) {
        answer(SYS_ptrace, SECCOMP_RET_ERRNO | EPERM, 0);
    } else if (strcmp(kind, "listener") == 0) {
        // A listener counts while it is open, so the command inherits a copy.
        dup2(answer(0, SECCOMP_RET_ALLOW, SECCOMP_FILTER_FLAG_NEW_LISTENER), LISTENER_DESCRIPTOR);
    } else {
        errx(125, "usage: poor_kernel no-landlock|landlock-off|no-tracing|listener COMMAND...");
    }
    execvp(arguments[2], arguments + 2);
    err(127, "%s", arguments[2]);
}
