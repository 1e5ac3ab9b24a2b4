// Asks the kernel for what the supervisor of a native node needs (sandbox/warden/src/supervisor).
// Prints the first thing that is missing, with its remedy, or nothing.

#define _GNU_SOURCE
#include <errno.h>
#include <linux/capability.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <signal.h>
#include <stdio.h>
#include <sys/prctl.h>
#include <sys/ptrace.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

// The headers of a host can be older than its kernel.
enum { CREATE_RULESET = 444, ASK_VERSION = 1, NEW_LISTENER = 1 << 3 };

static const char *check_landlock(void) {
    if (syscall(CREATE_RULESET, NULL, 0UL, ASK_VERSION) >= 1) {
        return NULL;
    }
    if (errno == EOPNOTSUPP) {
        return "Landlock, which this kernel has turned off. Add landlock to its boot parameter lsm=";
    }
    return "Landlock, which this kernel lacks. Use Linux 5.13 or newer (RHEL: 9.6), "
           "and in a container a seccomp profile that allows it";
}

static const char *check_listener(void) {
    struct sock_filter allow = BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW);
    struct sock_fprog filter = {.len = 1, .filter = &allow};
    prctl(PR_SET_NO_NEW_PRIVS, 1UL, 0UL, 0UL, 0UL);
    if (syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, NEW_LISTENER, &filter) >= 0) {
        return NULL;
    }
    if (errno == EBUSY) {
        return "a seccomp listener, and this shell already has the only one that Linux allows. "
               "On WSL 2, set networkingMode=nat in .wslconfig, and run wsl --shutdown. "
               "Elsewhere, leave the sandbox that intercepts system calls";
    }
    return "a seccomp listener, which this kernel refuses. Use one with seccomp filters, "
           "and in a container a seccomp profile that allows them";
}

static const char *check_tracing(void) {
    // The supervisor gives up the capabilities of root before it traces.
    struct __user_cap_header_struct header = {.version = _LINUX_CAPABILITY_VERSION_3};
    struct __user_cap_data_struct none[_LINUX_CAPABILITY_U32S_3] = {{0}};
    syscall(SYS_capset, &header, none);

    pid_t child = fork();
    if (child < 0) {
        return NULL;
    }
    if (child == 0) {
        pause();
        _exit(0);
    }

    long traced = ptrace(PTRACE_SEIZE, child, NULL, NULL);
    kill(child, SIGKILL);
    waitpid(child, NULL, 0);
    if (traced == 0) {
        return NULL;
    }
    return "to trace their programs, which this kernel refuses. "
           "Set kernel.yama.ptrace_scope to 0 or 1, and do not run them under strace -f";
}

int main(void) {
    const char *missing = check_landlock();
    if (missing == NULL) {
        missing = check_listener();
    }
    if (missing == NULL) {
        missing = check_tracing();
    }
    if (missing != NULL) {
        puts(missing);
    }
    return 0;
}
