/* Preloaded library that makes Ruby a template.
 *
 * Ruby opens its program, looks for options in the first line, loads RubyGems, sets $0, and then parses the program. Here it opens
 * a placeholder, waits before it sets $0, and finds the program behind the same object afterwards.
 *
 * A template waits inside Ruby's own fork. Ruby has stopped its timer thread there, and each program's process continues as a
 * child does: with a new timer thread, process id and random seed.
 */
#include <ruby.h>
#include <ruby/encoding.h>

#include <fcntl.h>
#include <sys/param.h>
#include <sys/resource.h>

#include "hook.h"

void ruby_init_setproctitle(int argc, char **argv);

/* Stack limit in KiB of the programs that can be forked. Ruby reads the limit only at its start. */
static const char STACK_VARIABLE[] = "QUORUN_STACK_KB";

static bool is_template;
static struct program program;
/* Index of the program's name in the command. */
static int name_index;
static struct rlimit stack;

/* Descriptor and object from which Ruby will parse the program. */
static int source_descriptor = -1;
static VALUE source;

__attribute__((constructor)) static void start(int argc, char **argv) {
    is_template = take_socket();
    program = (struct program){.argc = argc, .argv = argv};
    name_index = argc - 1;
    const char *stack_kb = getenv(STACK_VARIABLE);
    if (is_template && stack_kb != NULL && prlimit(0, RLIMIT_STACK, NULL, &stack) == 0) {
        /* The template's own limit is the memory of its jobs, which no program's stack exceeds. */
        stack.rlim_cur = MIN(stack.rlim_cur, strtoull(stack_kb, NULL, 10) << 10);
        setrlimit(RLIMIT_STACK, &stack);
    }
    prlimit(0, RLIMIT_STACK, NULL, &stack);
}

int rb_cloexec_open(const char *path, int flags, mode_t mode) {
    bool is_program = is_template && source_descriptor < 0 && strcmp(path, program.argv[name_index]) == 0;
    /* The placeholder is any regular file that begins with another character than "#". */
    int descriptor = ORIGINAL(rb_cloexec_open)(is_program ? "/proc/self/exe" : path, flags, mode);
    if (is_program) source_descriptor = descriptor;
    return descriptor;
}

VALUE rb_io_fdopen(int descriptor, int flags, const char *path) {
    VALUE file = ORIGINAL(rb_io_fdopen)(descriptor, flags, path);
    if (!source && descriptor == source_descriptor) source = file;
    return file;
}

pid_t fork(void) {
    if (!is_template) return ORIGINAL(fork)();
    program = serve_as_template(&(struct callbacks){0});
    /* The template's descriptors are closed. Ruby replaces each of them, and expects it to be open. */
    for (int descriptor = 3; descriptor <= source_descriptor; descriptor++) dup3(STDERR_FILENO, descriptor, O_CLOEXEC);
    return 0;
}

enum first_line { ORDINARY, NAMES_RUBY, NEEDS_PLAIN_START };

static enum first_line read_first_line(const char *name) {
    char line[128] = {0};
    int file = open(name, O_RDONLY | O_CLOEXEC);
    ssize_t length = read(file, line, sizeof line - 1);
    close(file);
    if (length < 2) return NEEDS_PLAIN_START;
    if (strncmp(line, "#!", 2) != 0) return ORDINARY;
    const char *ruby = strstr(line, "ruby");
    return ruby != NULL && ruby + strlen("ruby") == strchr(line, '\n') ? NAMES_RUBY : NEEDS_PLAIN_START;
}

/* Returns in the process of a program. */
static void fork_programs(VALUE name) {
    /* Otherwise each program would collect the garbage of the start, and copy the pages that it is in. */
    VALUE was_disabled = rb_gc_enable();
    rb_gc_start();
    if (RTEST(was_disabled)) rb_gc_disable();
    rb_funcall(rb_mProcess, rb_intern("_fork"), 0);

    struct rlimit own;
    if (program.has_terminal || getrlimit(RLIMIT_STACK, &own) || own.rlim_cur != stack.rlim_cur) start_plainly(program.argv);
    ruby_init_setproctitle(program.argc, program.argv);
    ruby_set_argv(program.argc - name_index - 1, program.argv + name_index + 1);
    /* Ruby uses this very string for __FILE__. */
    RB_FL_UNSET_RAW(name, RUBY_FL_FREEZE);
    rb_str_cat_cstr(rb_str_resize(name, 0), program.argv[name_index]);
    RB_ENC_CODERANGE_CLEAR(name);
    rb_obj_freeze(name);
    if (getenv("QUORUN_LIVE") != NULL) rb_funcall(rb_stdout, rb_intern("sync="), 1, Qtrue);
}

static void wait_for_program(VALUE name) {
    fork_programs(name);
    is_template = false;
    enum first_line line = read_first_line(program.argv[name_index]);
    if (line == NEEDS_PLAIN_START) start_plainly(program.argv);
    begin_program();
    rb_funcall(source, rb_intern("reopen"), 1, rb_str_new_cstr(program.argv[name_index]));
    /* Ruby reads such a line twice. */
    if (line == NAMES_RUBY) rb_funcall(source, rb_intern("lineno="), 1, INT2FIX(1));
}

void ruby_set_script_name(VALUE name) {
    if (is_template && source) wait_for_program(name);
    ORIGINAL(ruby_set_script_name)(name);
}
