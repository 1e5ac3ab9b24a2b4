/* Preloaded library that makes PHP a template.
 *
 * PHP waits when it opens its program. It has loaded its extensions by then, but has not begun the request, which reads the
 * arguments, the environment and the clock, and seeds the random numbers.
 */
#include <php.h>

#include <SAPI.h>
#include <php_main.h>

#include "hook.h"

static bool is_template;
static struct program program;

/* The last word of the command, its index, and PHP's copy of it. */
static const char *last_word;
static int name_index;
static char *name;

static void (*flush_output)(void *context);

__attribute__((constructor)) static void start(int argc, char **argv) {
    is_template = take_socket();
    name_index = argc - 1;
    if (is_template) last_word = argv[name_index];
}

/* Leaves room for the name of any program when PHP copies its command. */
char *strdup(const char *text) {
    if (text != last_word) return ORIGINAL(strdup)(text);
    last_word = NULL;
    if ((name = malloc(PATH_MAX)) != NULL) snprintf(name, PATH_MAX, "%s", text);
    return name;
}

static int set_arguments(void) {
    SG(request_info).argc = program.argc - name_index;
    SG(request_info).argv = program.argv + name_index;
    return SUCCESS;
}

/* Ends the process before PHP unloads its extensions, which would copy most of the template's memory. The request is over by
 * then. Only persistent connections still need their end. */
static void flush_or_end(void *context) {
    flush_output(context);
    if (php_during_module_shutdown() && zend_hash_num_elements(&EG(persistent_list)) == 0) exit(EG(exit_status));
}

static void fork_programs(void) {
    program = serve_as_template(&(struct callbacks){0});
    if (snprintf(name, PATH_MAX, "%s", program.argv[name_index]) >= PATH_MAX || access(name, R_OK)) start_plainly(program.argv);
    begin_program();
    /* Reads the program's stack limit. */
    zend_call_stack_init();
    sapi_module.activate = set_arguments;
    flush_output = sapi_module.flush;
    sapi_module.flush = flush_or_end;
}

FILE *fopen(const char *path, const char *mode) {
    if (is_template && path == name) {
        fork_programs();
        is_template = false;
    }
    return ORIGINAL(fopen)(path, mode);
}
