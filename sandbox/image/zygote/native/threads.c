/* Forks of a runtime that has threads, which a fork by itself would leave behind.
 *
 * Each thread but the first gets a signal, notes its place in the handler, and ends without telling the C library. Its stack and
 * its variables stay, so the template is the image of a whole runtime, with one thread. That thread serves the warden from its own
 * handler. In a program's process, a new thread takes the place of each former one and returns from the handler, which restores the
 * registers. To the runtime, all this is one signal.
 *
 * A stopped thread can hold a lock of the C library, although all are idle first. The template takes each lock that a fork needs
 * before it answers the warden, so that only the template itself can hang.
 *
 * The threads start after the process has taken the user and the limits of its job, so they inherit them.
 */
#include "threads.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <malloc.h>
#include <sched.h>
#include <semaphore.h>
#include <setjmp.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/rseq.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

enum { MOST_THREADS = 256, PROOF_TIMEOUT_S = 10, IDLE_TIMEOUT_MS = 1000 };

/* The C library changes the user of all threads by this signal, and so lets none block it. */
enum { STOP_SIGNAL = 33 };

/* The kernel's form of `struct sigaction`. The C library's function rejects that signal. */
static struct action {
    void (*handler)(int);
    unsigned long flags;
    void (*restorer)(void);
    uint64_t mask;
} usual_action;

static struct thread {
    jmp_buf place;
    /* Its thread pointer, and a stack from which to jump to its place. */
    char *pointer, *stack;
    /* Address at which the C library keeps its id, and the id in the template. */
    pid_t *id, former_id;
} threads[MOST_THREADS];
static atomic_int thread_count;

static bool (*can_fork)(struct program *);
static struct program program;
static int64_t cold_kb;

/* The caller of serve_with_threads() waits for this. */
static sem_t has_begun;

/* Returns the memory of the process without the pages of files. */
static int64_t memory_kb(void) {
    long resident = 0, shared = 0;
    FILE *file = fopen("/proc/self/statm", "re");
    if (file == NULL || fscanf(file, "%*d %ld %ld", &resident, &shared) != 2 || fclose(file)) _exit(1);
    return (resident - shared) * (getpagesize() / 1024);
}

void begin_warm_up(void) { cold_kb = memory_kb(); }

/* Calls a function for each other thread. Returns for how many it has returned true. */
static int count_others(bool (*test)(pid_t)) {
    int directory = open("/proc/self/task", O_RDONLY | O_CLOEXEC), count = 0;
    if (directory < 0) _exit(1);
    _Alignas(struct dirent64) char entries[4096];
    for (ssize_t size; (size = getdents64(directory, entries, sizeof entries)) > 0;) {
        for (char *next = entries; next < entries + size; next += ((struct dirent64 *)next)->d_reclen) {
            pid_t id = atoi(((struct dirent64 *)next)->d_name);
            if (id != 0 && id != gettid()) count += test(id);
        }
    }
    close(directory);
    return count;
}

static bool is_awake(pid_t id) {
    char text[128];
    snprintf(text, sizeof text, "/proc/self/task/%d/stat", id);
    int file = open(text, O_RDONLY | O_CLOEXEC);
    ssize_t length = read(file, text, sizeof text);
    close(file);
    const char *name_end = length > 0 ? memrchr(text, ')', (size_t)length) : NULL;
    return name_end == NULL || name_end[2] != 'S';
}

/* Each fork would repeat the work that a thread is stopped in, such as a compilation. */
static void wait_until_idle(void) {
    for (int ms = 0, idle_ms = 0; idle_ms < 3 && ms < IDLE_TIMEOUT_MS; ms++) {
        idle_ms = count_others(is_awake) == 0 ? idle_ms + 1 : 0;
        usleep(1000);
    }
}

static bool signal_thread(pid_t id) {
    tgkill(getpid(), id, STOP_SIGNAL);
    return true;
}

/* Ends the calling thread. Returns in each fork, as a new thread. */
static void stop_thread(void) {
    int index = thread_count++;
    if (index >= MOST_THREADS) _exit(1);
    struct thread *self = &threads[index];
    _Alignas(16) char stack[2048];
    char name[16];
    void *robust_list;
    size_t robust_length;
    self->pointer = __builtin_thread_pointer();
    self->stack = stack + sizeof stack;
    self->former_id = gettid();
    if (prctl(PR_GET_TID_ADDRESS, &self->id) || prctl(PR_GET_NAME, name)
        || syscall(SYS_get_robust_list, 0, &robust_list, &robust_length))
        _exit(1);

    if (_setjmp(self->place) == 0) {
        /* Otherwise the kernel would mark the thread and its mutexes as dead. */
        syscall(SYS_set_tid_address, NULL);
        syscall(SYS_set_robust_list, NULL, robust_length);
        syscall(SYS_exit, 0);
    }

    prctl(PR_SET_NAME, name);
    syscall(SYS_set_robust_list, robust_list, robust_length);
    if (__rseq_size > 0) syscall(SYS_rseq, self->pointer + __rseq_offset, __rseq_size < 32 ? 32 : __rseq_size, 0, RSEQ_SIG);
}

static int jump_to_place(void *thread) { _longjmp(((struct thread *)thread)->place, 1); }

/* Returns false if the limits of the job leave no room for all threads. */
static bool resume_threads(void) {
    int flags = CLONE_VM | CLONE_FS | CLONE_FILES | CLONE_SIGHAND | CLONE_THREAD | CLONE_SYSVSEM | CLONE_SETTLS
        | CLONE_PARENT_SETTID | CLONE_CHILD_CLEARTID;
    for (struct thread *thread = threads; thread < threads + thread_count; thread++)
        if (clone(jump_to_place, thread->stack, flags, thread, thread->id, thread->pointer, thread->id) < 0) return false;
    return true;
}

pid_t current_thread_id(pid_t former_id) {
    for (struct thread *thread = threads; thread < threads + thread_count; thread++)
        if (thread->former_id == former_id) return *thread->id;
    return former_id;
}

/* Returns true in the process of the proof, and false in the template once the proof has succeeded. */
static bool fork_proof(void) {
    pid_t proof = _Fork();
    if (proof == 0) {
        alarm(PROOF_TIMEOUT_S);
        if (close(MOVED_SOCKET) || !renew_descriptors() || !resume_threads()) _exit(1);
        return true;
    }
    int status;
    if (proof < 0 || waitpid(proof, &status, 0) != proof || status != 0) _exit(1);
    return false;
}

/* Node and the JVM do this at their start. */
static bool allow_most_files(void) {
    struct rlimit files;
    return getrlimit(RLIMIT_NOFILE, &files) == 0 && setrlimit(RLIMIT_NOFILE, &(struct rlimit){files.rlim_max, files.rlim_max}) == 0;
}

/* Runs in the first thread, which cannot end before the others. Returns in each fork. */
static void serve(void) {
    while (count_others(signal_thread) > 0) usleep(100);
    syscall(SYS_rt_sigaction, STOP_SIGNAL, &usual_action, NULL, sizeof usual_action.mask);
    struct callbacks runtime = {.kept_descriptors = list_descriptors()};
    int64_t warm_kb = memory_kb();
    runtime.warm_up_kb = MAX(warm_kb - cold_kb, 0);
    if (fork_proof()) return;

    program = serve_as_template(&runtime);
    if (allow_most_files() && can_fork(&program) && renew_descriptors() && resume_threads()) {
        begin_program();
        return;
    }

    /* The handler's blocked signals would outlast the start. */
    syscall(SYS_rt_sigprocmask, SIG_SETMASK, &(uint64_t){0}, NULL, sizeof(uint64_t));
    start_plainly(program.argv);
}

static void handle_signal(int signal) {
    int former_error = errno;
    if (gettid() == getpid()) {
        serve();
        sem_post(&has_begun);
    } else {
        stop_thread();
    }
    errno = former_error;
}

/* Ends a process before the runtime's own destructors, which would only free and thus copy the template's memory. Those of
 * libraries that the program loads come earlier. */
static void end_early(int code, void *unused) {
    fflush(NULL);
    _exit(code);
}

struct program serve_with_threads(bool (*test)(struct program *)) {
    can_fork = test;
    sem_init(&has_begun, 0, 0);
    on_exit(end_early, NULL);
    wait_until_idle();
    malloc_trim(0);

    /* The C library has set its own handler with the second thread. The flags and the code for the return are taken from that. */
    size_t mask_size = sizeof usual_action.mask;
    if (syscall(SYS_rt_sigaction, STOP_SIGNAL, NULL, &usual_action, mask_size) || usual_action.handler == SIG_DFL) _exit(1);
    struct action action = {handle_signal, usual_action.flags, usual_action.restorer, .mask = UINT64_MAX};
    if (syscall(SYS_rt_sigaction, STOP_SIGNAL, &action, NULL, mask_size)) _exit(1);

    signal_thread(getpid());
    TEMP_FAILURE_RETRY(sem_wait(&has_begun));
    return program;
}
