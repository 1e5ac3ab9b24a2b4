/* Prints what the seccomp filters do with each system call: its number, and "allowed", "EPERM" or
 * "ENOSYS".
 *
 * A further filter stops each call for a tracer, which kills the caller before the call begins.
 * Only a refusal takes precedence over that stop, or the warden's interception. The few calls that
 * the warden intercepts fail for their arguments. */
#define _GNU_SOURCE
#include <assert.h>
#include <errno.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <signal.h>
#include <stddef.h>
#include <stdio.h>
#include <sys/prctl.h>
#include <sys/ptrace.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

/* Last argument of the calls that stop. */
#define MARK 0x51554f52L

static void stop_marked_calls(void) {
    struct sock_filter code[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, args[5])),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, MARK, 0, 1),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_TRACE),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
    };
    struct sock_fprog program = {sizeof code / sizeof *code, code};
    assert(prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) == 0);
    assert(prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &program) == 0);
}

static const char *probe(long number) {
    pid_t child = fork();
    assert(child >= 0);
    if (child == 0) {
        assert(ptrace(PTRACE_TRACEME, 0, NULL, NULL) == 0);
        raise(SIGSTOP);
        errno = 0;
        syscall(number, number == SYS_personality ? 0L : 1L, 0L, 0L, 0L, 0L, MARK);
        /* All arguments are given, because a register still has the mark. */
        syscall(SYS_exit_group, (long)errno, 0L, 0L, 0L, 0L, 0L);
    }

    int status;
    assert(waitpid(child, &status, 0) == child && WIFSTOPPED(status));
    long options = PTRACE_O_TRACESECCOMP | PTRACE_O_EXITKILL;
    assert(ptrace(PTRACE_SETOPTIONS, child, NULL, options) == 0);
    assert(ptrace(PTRACE_CONT, child, NULL, NULL) == 0);
    assert(waitpid(child, &status, 0) == child);
    if (WIFEXITED(status)) {
        int error = WEXITSTATUS(status);
        return error == EPERM ? "EPERM" : error == ENOSYS ? "ENOSYS" : "allowed";
    }

    assert(status >> 16 == PTRACE_EVENT_SECCOMP);
    assert(kill(child, SIGKILL) == 0 && waitpid(child, &status, 0) == child);
    return "allowed";
}

/* Returns the name of a call in which a session can differ from Docker. */
static const char *name(long number) {
    switch (number) {
    case SYS_io_uring_setup ... SYS_io_uring_register:
        return "io_uring";
    case SYS_name_to_handle_at:
        return "name_to_handle_at";
    case SYS_pidfd_getfd:
        return "pidfd_getfd";
    case SYS_process_vm_readv:
    case SYS_process_vm_writev:
        return "process_vm";
#ifdef SYS_modify_ldt
    case SYS_modify_ldt:
        return "modify_ldt";
#endif
    default:
        return NULL;
    }
}

int main(void) {
    stop_marked_calls();
    for (long number = 0; number < 512; number++) {
        /* These numbers are unused, or belong to the kernel's probes, which pass no filter. */
        if (number > SYS_rseq && number > SYS_kexec_file_load && number < SYS_pidfd_send_signal) {
            continue;
        }
        if (name(number)) {
            printf("%s %s\n", name(number), probe(number));
        } else {
            printf("%ld %s\n", number, probe(number));
        }
    }
}
