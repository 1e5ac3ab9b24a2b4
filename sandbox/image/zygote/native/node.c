/* Preloaded library that makes Node a template. node.js loads it once more, as an addon with the function that waits. */
#include <node_api.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/random.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#include "threads.h"

char **uv_setup_args(int argc, char **argv);
uint64_t uv_hrtime(void);

/* libnode.so exports these without declaring them in its headers. With another release, the library does not load. */
extern uint64_t node_start_ns asm("_ZN4node11per_process15node_start_timeE");
extern uint64_t process_start_ns asm("_ZN4node11performance25performance_process_startE");
extern uint64_t v8_start_ns asm("_ZN4node11performance20performance_v8_startE");
extern double process_start_date_us asm("_ZN4node11performance35performance_process_start_timestampE");
void set_time_origin(void *times, uint64_t ns, double date_us) asm("_ZN4node11performance16PerformanceState10InitializeEmd");
void *current_isolate(void) asm("_ZN2v87Isolate10GetCurrentEv");
void collect_garbage(void *isolate) asm("_ZN2v87Isolate21LowMemoryNotificationEv");
void free_environment(void *environment) asm("_ZN4node15FreeEnvironmentEPNS_11EnvironmentE");

/* Functions of libnode.so that this library stands before. */
#define NEXT_BYTES "_ZN2v84base21RandomNumberGenerator9NextBytesEPvm"
#define MARK_MILESTONE "_ZN4node11performance16PerformanceState4MarkENS0_20PerformanceMilestoneEm"
#define RUN_LOOP "_ZN4node21SpinEventLoopInternalEPNS_11EnvironmentE"

static bool is_template, is_fork;
static int name_index;

/* The main thread's PerformanceState, and the set of milestones that the template has passed. */
static void *times;
static unsigned milestones;

__attribute__((constructor)) static void start(int argc, char **argv) {
    is_template = take_socket();
    name_index = argc - 1;
}

/* V8 would keep its heap out of forks. */
int madvise(void *address, size_t size, int advice) {
    return is_template && advice == MADV_DONTFORK ? 0 : (int)syscall(SYS_madvise, address, size, advice);
}

/* Number of seeds that this thread has drawn. The proof reads it. */
static _Thread_local uint32_t seeds;

/* V8 seeds Math.random() by this method of a generator that all forks would share. */
void next_bytes(void *generator, void *bytes, size_t size) asm(NEXT_BYTES);
void next_bytes(void *generator, void *bytes, size_t size) {
    if (getrandom(bytes, size, 0) != (ssize_t)size) abort();
    seeds++;
}

static napi_value count_seeds(napi_env env, napi_callback_info call) {
    napi_value count;
    return napi_create_uint32(env, seeds, &count) == napi_ok ? count : NULL;
}

void mark_milestone(void *state, int milestone, uint64_t ns) asm(MARK_MILESTONE);
void mark_milestone(void *state, int milestone, uint64_t ns) {
    static typeof(mark_milestone) *original;
    if (original == NULL) original = dlsym(RTLD_NEXT, MARK_MILESTONE);
    if (is_template) {
        times = state;
        milestones |= 1U << milestone;
    }
    original(state, milestone, ns);
}

struct loop_result {
    bool has_code;
    int code;
};

/* Ends the process before Node frees V8's heap, which would copy most of the template's memory. Whatever the program has opened
 * is closed with the environment. */
struct loop_result run_loop(void *environment) asm(RUN_LOOP);
struct loop_result run_loop(void *environment) {
    struct loop_result result = ((typeof(run_loop) *)dlsym(RTLD_NEXT, RUN_LOOP))(environment);
    if (!is_fork || gettid() != getpid()) return result;
    free_environment(environment);
    exit(result.has_code ? result.code : 1);
}

static void restart_clocks(void) {
    struct timespec date;
    clock_gettime(CLOCK_REALTIME, &date);
    process_start_date_us = (double)(date.tv_sec * 1000000 + date.tv_nsec / 1000);
    process_start_ns = node_start_ns = v8_start_ns = uv_hrtime();
    set_time_origin(times, process_start_ns, process_start_date_us);
    for (int milestone = 0; milestones >> milestone != 0; milestone++)
        if (milestones >> milestone & 1) mark_milestone(times, milestone, uv_hrtime());
}

static bool can_fork(struct program *program) {
    /* To load node.js, Node has looked for a package in the working directory, and remembers that there was none. */
    return access("package.json", F_OK) != 0 && strcmp(program->argv[name_index], "inspect") != 0;
}

/* Returns the process id, the name of the program and its arguments. The process of the proof gets only the first. */
static napi_value serve(napi_env env, napi_callback_info call) {
    if (!is_template || times == NULL) _exit(1);
    /* Otherwise each program would collect that of the warm-up. */
    collect_garbage(current_isolate());
    struct program program = serve_with_threads(can_fork);
    is_template = false;
    is_fork = true;
    restart_clocks();

    napi_value words, word;
    napi_create_array(env, &words);
    napi_create_int32(env, getpid(), &word);
    napi_set_element(env, words, 0, word);
    for (int i = name_index; i < program.argc; i++) {
        napi_create_string_utf8(env, program.argv[i], NAPI_AUTO_LENGTH, &word);
        napi_set_element(env, words, (uint32_t)(1 + i - name_index), word);
    }
    /* process.title overwrites the arguments. */
    uv_setup_args(program.argc, program.argv);
    return words;
}

NAPI_MODULE_INIT() {
    begin_warm_up();
    napi_property_descriptor functions[] = {{.utf8name = "serve", .method = serve}, {.utf8name = "countSeeds", .method = count_seeds}};
    return napi_define_properties(env, exports, sizeof functions / sizeof *functions, functions) == napi_ok ? exports : NULL;
}
