/* The program `ruby`: Ruby's own main.c, but for three things.
 *
 * Where the stack has a limit, Ruby reserves all of it at the start. Debian's is compiled so that this touches each page: a
 * stack of 64 MiB would cost every program 64 MiB of memory and half of its time. Without a limit Ruby reserves nothing; how
 * deep a program may go it learns elsewhere.
 *
 * QUORUN_LIVE says that somebody sees what the program prints while it runs: then nothing waits in a buffer.
 *
 * Ruby loads 45 files of its library before the program. warm/ruby.rb has compiled them. Only this start uses them so, and
 * without collecting garbage, of which there is little.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <locale.h>
#include <stdlib.h>
#include <sys/resource.h>

typedef struct node node;
typedef unsigned long value;
void ruby_sysinit(int *argc, char ***argv);
void ruby_init_stack(void *address);
void ruby_init(void);
node *ruby_options(int argc, char **argv);
int ruby_run_node(node *program);
value rb_eval_string(const char *source);
value rb_path2class(const char *path);
value rb_singleton_class(value object);
void rb_define_singleton_method(value object, const char *name, value (*method)(value, value), int arguments);
void rb_remove_method(value class, const char *name);
unsigned long rb_intern(const char *name);
value rb_funcall(value receiver, unsigned long name, int arguments, ...);
value rb_str_new_cstr(const char *text);
value rb_marshal_load(value data);
value rb_hash_lookup2(value hash, value key, value otherwise);
void rb_gc_register_address(value *address);
value rb_gc_disable(void);
value rb_gc_enable(void);

static int starting = 1;
static value compiled;

int getrlimit(__rlimit_resource_t resource, struct rlimit *limits) {
    int (*original)(__rlimit_resource_t, struct rlimit *) =
        (int (*)(__rlimit_resource_t, struct rlimit *))dlsym(RTLD_NEXT, "getrlimit");
    int result = original(resource, limits);
    if (starting && resource == RLIMIT_STACK) limits->rlim_cur = RLIM_INFINITY;
    return result;
}

/* Ruby asks this for the code of each file that it loads. False has it read the file. */
static value load_iseq(value class, value path) {
    value code = rb_hash_lookup2(compiled, path, 0);
    return code == 0 ? code : rb_funcall(class, rb_intern("load_from_binary"), 1, code);
}

int main(int argc, char **argv) {
    /* Without it, Ruby takes input for ASCII whatever LANG says. */
    setlocale(LC_CTYPE, "");
    ruby_sysinit(&argc, &argv);
    void *start;
    ruby_init_stack(&start);
    ruby_init();
    starting = 0;
    rb_gc_disable();
    value file = rb_str_new_cstr("/usr/local/lib/quorun/ruby/start");
    compiled = rb_marshal_load(rb_funcall(rb_path2class("File"), rb_intern("binread"), 1, file));
    rb_gc_register_address(&compiled);
    value code = rb_path2class("RubyVM::InstructionSequence");
    rb_define_singleton_method(code, "load_iseq", load_iseq, 1);
    if (getenv("QUORUN_LIVE") != NULL) rb_eval_string("STDOUT.sync = true");
    node *program = ruby_options(argc, argv);
    rb_remove_method(rb_singleton_class(code), "load_iseq");
    compiled = 0;
    rb_gc_enable();
    return ruby_run_node(program);
}
