/* The protocol with the warden, and the steps between a fork and its program. All hooks share them.
 *
 * The warden sends a template a `struct request` for each program, with the descriptors that the program gets. The program's
 * process is a copy of the template, but a child of the warden. Between the fork and the program it takes the same steps, in the
 * same order, as the warden's own children (`spawn/child.rs`).
 *
 * Between two jobs the warden may ask for a spare: a copy that is forked ahead, and gets its request on a socket of its own.
 */
#include "hook.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/capability.h>
#include <linux/landlock.h>
#include <linux/prctl.h>
#include <pthread.h>
#include <sched.h>
#include <signal.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/auxv.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

/* The template's socket to the warden. */
static int warden = 3;

enum action { IMPORT, RUN, SPARE };

/* The first answer, to which the memory of a warm-up is added. It tells the warden that this template knows SPARE; the two are not
 * always of the same release. */
enum { HAS_SPARES = 1 };

/* Stages of `spawn/child.rs`. */
enum stage { SESSION, REDIRECT, PARENT, OOM_SCORE, LIMITS, USER, FOLDER, PRIVILEGES, DESCRIPTORS, EXECUTE };

/* A program's stdin, stdout and stderr, and the pipe to which a stage that fails is reported. */
enum { REPORT = 3, DESCRIPTOR_COUNT };

enum { MAX_TEXT = 64 << 10 };

struct request {
    uint64_t action;
    uint64_t user;
    uint64_t has_terminal;
    struct {
        uint64_t resource, soft, hard;
    } limits[6];
    /* Sizes of the strings in `text`, each with its final NUL: the working folder, or the name of a module to import, then the
     * arguments, then the environment. */
    uint64_t folder, arguments, environment;
    char text[MAX_TEXT];
};

/* /proc shows arguments only from anonymous memory, so it must share no page with the data from the file. */
static _Alignas(64 << 10) struct request request;
static int descriptors[DESCRIPTOR_COUNT] = {-1, -1, -1, -1};

/* Address at which the C library keeps the thread's id, and its list of robust mutexes. */
static int *thread_id;
static void *robust_list;
static size_t robust_length;

/* Places of the process's memory, of which a program gets its own arguments and environment. */
static struct prctl_mm_map memory;

/* Receives a request. Returns 0 if the warden has closed the socket. */
static int receive(void) {
    union {
        char bytes[CMSG_SPACE(sizeof descriptors)];
        struct cmsghdr header;
    } control;
    struct iovec data = {&request, sizeof request};
    struct msghdr message = {
        .msg_iov = &data, .msg_iovlen = 1, .msg_control = control.bytes, .msg_controllen = sizeof control};
    ssize_t length;
    do length = recvmsg(warden, &message, MSG_CMSG_CLOEXEC);
    while (length < 0 && errno == EINTR);
    if (length < (ssize_t)offsetof(struct request, text)) return 0;
    struct cmsghdr *header = CMSG_FIRSTHDR(&message);
    memset(descriptors, -1, sizeof descriptors);
    if (header != NULL && header->cmsg_len <= CMSG_LEN(sizeof descriptors))
        memcpy(descriptors, CMSG_DATA(header), header->cmsg_len - CMSG_LEN(0));
    return 1;
}

/* ---- between the fork and the program ---- */

static _Noreturn void fail(enum stage stage) {
    char report[1 + sizeof errno] = {stage};
    memcpy(report + 1, &errno, sizeof errno);
    if (write(descriptors[REPORT], report, sizeof report) < 0) _exit(126);
    _exit(127);
}

static int set_limits(void) {
    for (size_t i = 0; i < sizeof request.limits / sizeof *request.limits; i++) {
        int resource = (int)request.limits[i].resource;
        struct rlimit limit = {request.limits[i].soft, request.limits[i].hard}, now;
        if (resource < 0) continue;
        if (getrlimit(resource, &now) < 0) return -1;
        if (limit.rlim_max > now.rlim_max) limit.rlim_max = now.rlim_max;
        if (limit.rlim_cur > limit.rlim_max) limit.rlim_cur = limit.rlim_max;
        if (setrlimit(resource, &limit) < 0) return -1;
        if (resource == RLIMIT_STACK) {
            /* The C library has read the default size of a thread's stack from the template's own limit. */
            pthread_attr_t attributes;
            pthread_attr_init(&attributes);
            pthread_attr_setstacksize(&attributes, limit.rlim_cur);
            pthread_setattr_default_np(&attributes);
        }
    }
    return 0;
}

/* Takes the job's user id, and gives up the capabilities with which that is possible. */
static int change_user(void) {
    uid_t user = (uid_t)request.user;
    struct __user_cap_header_struct header = {_LINUX_CAPABILITY_VERSION_3, 0};
    struct __user_cap_data_struct none[2] = {{0}};
    /* The C library's functions would also signal the threads that it knows of, which do not run. */
    return syscall(SYS_setgroups, 0, NULL) || syscall(SYS_setresgid, user, user, user) || syscall(SYS_setresuid, user, user, user)
        || syscall(SYS_capset, &header, none) || prctl(PR_SET_DUMPABLE, 1);
}

/* Enters Landlock rules that forbid nothing new. The kernel then keeps the process from the descriptors of its template, as another
 * user would. Each set of rules forbids moves between folders, unless it allows them. close_others() closes what is opened here. */
static int leave_domain(void) {
    bool can_move = syscall(SYS_landlock_create_ruleset, NULL, 0, LANDLOCK_CREATE_RULESET_VERSION) >= 2;
    uint64_t right = can_move ? LANDLOCK_ACCESS_FS_REFER : LANDLOCK_ACCESS_FS_MAKE_BLOCK;
    struct landlock_path_beneath_attr everywhere = {right, open("/", O_PATH)};
    long rules = syscall(SYS_landlock_create_ruleset, &right, sizeof right, 0);
    return syscall(SYS_landlock_add_rule, rules, LANDLOCK_RULE_PATH_BENEATH, &everywhere, 0)
        || syscall(SYS_landlock_restrict_self, rules, 0);
}

static int write_oom_score(void) {
    int file = open("/proc/self/oom_score_adj", O_WRONLY | O_CLOEXEC);
    return file < 0 || write(file, "1000", 4) != 4 || close(file);
}

/* Closes the descriptors from `first` up to `end`, without that one. */
static void close_between(unsigned first, unsigned end) {
    if (first == end || close_range(first, end - 1, 0) == 0) return;
    /* Kernels before 5.9. */
    for (unsigned i = first; i < end && i < 1024; i++) close((int)i);
}

static void close_others(uint64_t kept) {
    unsigned report = (unsigned)descriptors[REPORT], first = 3;
    for (unsigned i = first; i < 64 || i <= report; i++) {
        if (i != report && (i >= 64 || !(kept >> i & 1))) continue;
        close_between(first, i);
        first = i + 1;
    }
    close_between(first, ~0U);
}

static void prepare(const struct callbacks *interpreter) {
    if (setsid() < 0) fail(SESSION);
    for (int i = 0; i < REPORT; i++)
        if (dup2(descriptors[i], i) < 0) fail(REDIRECT);
    if (request.has_terminal && ioctl(0, TIOCSCTTY, 0)) fail(REDIRECT);
    /* In a native sandbox there is one user, and the score is inherited. */
    if (request.user && (prctl(PR_SET_DUMPABLE, 1) || write_oom_score())) fail(OOM_SCORE);
    if (!request.user && leave_domain()) fail(PRIVILEGES);
    if (set_limits()) fail(LIMITS);
    if (request.user && change_user()) fail(USER);
    if (prctl(PR_SET_PDEATHSIG, SIGKILL)) fail(PARENT);
    if (chdir(request.text)) fail(FOLDER);
    close_others(interpreter->kept_descriptors);
}

/* Splits strings that follow each other into an array that ends with a null pointer. */
static char **split(char *text, size_t size) {
    size_t count = 0;
    for (size_t i = 0; i < size; i++) count += text[i] == '\0';
    char **strings = calloc(count + 1, sizeof *strings), **next = strings;
    for (char *end = text + size; strings != NULL && text < end; text += strlen(text) + 1) *next++ = text;
    return strings;
}

/* Reads where the kernel keeps the process's parts. */
static int read_memory_map(void) {
    char text[2048];
    int file = open("/proc/self/stat", O_RDONLY | O_CLOEXEC);
    ssize_t length = file < 0 ? -1 : read(file, text, sizeof text - 1);
    close(file);
    if (length <= 0) return -1;
    text[length] = '\0';
    uint64_t field[52] = {0};
    char *next = strrchr(text, ')');
    for (int i = 3; next != NULL && i < 52; i++) {
        next = strchr(next, ' ');
        if (next != NULL) field[i] = strtoull(++next, NULL, 10);
    }
    memory = (struct prctl_mm_map){
        .start_code = field[26], .end_code = field[27], .start_stack = field[28], .start_data = field[45], .end_data = field[46],
        .start_brk = field[47], .arg_start = field[48], .arg_end = field[49], .env_start = field[50], .env_end = field[51],
        .exe_fd = (uint32_t)-1};
    return field[51] == 0 ? -1 : 0;
}

static int write_memory_map(void) {
    memory.brk = (uintptr_t)sbrk(0);
    return prctl(PR_SET_MM, PR_SET_MM_MAP, &memory, sizeof memory, 0);
}

/* Gives the process the arguments and the environment of the request, also in /proc. */
static struct program take_command(void) {
    char *arguments = request.text + request.folder, *environment = arguments + request.arguments;
    memory.arg_start = (uintptr_t)arguments;
    memory.arg_end = memory.env_start = (uintptr_t)environment;
    memory.env_end = memory.env_start + request.environment;
    struct program program = {
        .argv = split(arguments, request.arguments), .arguments = {arguments, request.arguments},
        .environment = {environment, request.environment}, .has_terminal = request.has_terminal};
    environ = split(environment, request.environment);
    if (program.argv == NULL || environ == NULL || write_memory_map()) fail(EXECUTE);
    while (program.argv[program.argc] != NULL) program.argc++;
    return program;
}

void begin_program(void) { close(descriptors[REPORT]); }

void start_plainly(char **argv) {
    execve((const char *)getauxval(AT_EXECFN), argv, environ);
    fail(EXECUTE);
}

/* ---- the template ---- */

static void call(void (*callback)(void)) {
    if (callback != NULL) callback();
}

/* Waits in a spare for the request of its program, and confirms it. */
static void wait_as_spare(const struct callbacks *interpreter) {
    if (dup2(descriptors[0], warden) < 0 || close(descriptors[0])) _exit(1);
    call(interpreter->rehearse);
    int64_t confirmation = 0;
    if (!receive() || write(warden, &confirmation, sizeof confirmation) < 0) _exit(1);
}

/* Like fork() of the C library, except that the child is the warden's and that an error is a negative result. */
static int64_t fork_sibling(const struct callbacks *interpreter) {
    call(interpreter->before_fork);
    int flags = CLONE_PARENT | CLONE_CHILD_SETTID | CLONE_CHILD_CLEARTID | SIGCHLD;
    /* The order of the last two arguments depends on the processor; the one that is no address is ignored. */
    long process = syscall(SYS_clone, flags, 0, 0, thread_id, thread_id);
    int64_t result = process < 0 ? -errno : process;
    if (process == 0) syscall(SYS_set_robust_list, robust_list, robust_length);
    call(process == 0 ? interpreter->in_child : interpreter->in_parent);
    return result;
}

/* Returns whether the process has writable memory that it would share with its forks, as with PHP's cache of compiled code. */
static bool shares_memory(void) {
    FILE *maps = fopen("/proc/self/maps", "re");
    if (maps == NULL) return true;
    bool is_shared = false;
    for (char rights[5]; fscanf(maps, "%*s %4s%*[^\n]", rights) == 1;) is_shared |= rights[1] == 'w' && rights[3] == 's';
    fclose(maps);
    return is_shared;
}

struct program serve_as_template(const struct callbacks *interpreter) {
    if (shares_memory() || prctl(PR_SET_DUMPABLE, 0) || prctl(PR_GET_TID_ADDRESS, &thread_id)
        || syscall(SYS_get_robust_list, 0, &robust_list, &robust_length) || read_memory_map())
        _exit(1);
    int64_t result = HAS_SPARES + interpreter->warm_up_kb;
    while (write(warden, &result, sizeof result) == sizeof result && receive()) {
        if (request.action == IMPORT) {
            if (interpreter->import != NULL) interpreter->import(request.text);
            result = 0;
        } else if ((result = fork_sibling(interpreter)) == 0) {
            if (request.action == SPARE) wait_as_spare(interpreter);
            prepare(interpreter);
            return take_command();
        }
        for (int i = 0; i < DESCRIPTOR_COUNT && descriptors[i] >= 0; i++) close(descriptors[i]);
        /* The next program must not find the arguments of this one. */
        explicit_bzero(&request, offsetof(struct request, text) + request.folder + request.arguments + request.environment);
    }
    _exit(0);
}

bool take_socket(void) {
    if (getenv("QUORUN_TEMPLATE") == NULL) return false;
    if (dup3(warden, MOVED_SOCKET, O_CLOEXEC) < 0 || close(warden)) _exit(1);
    warden = MOVED_SOCKET;
    return true;
}
