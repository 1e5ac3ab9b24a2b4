/* Preloaded library that makes a JVM a template.
 *
 * The launcher creates the JVM in a thread of its own, loads the main class, and calls it. A template waits when the JVM has been
 * created and warmed (Template.java). In a program's process that thread's function runs once more, with the program's class and
 * arguments, and gets the JVM that exists.
 */
#include <fcntl.h>
#include <jni.h>
#include <limits.h>
#include <pthread.h>
#include <pwd.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "threads.h"

extern const jbyte class_begin[], class_end[];
asm(".section .rodata\n"
    "class_begin: .incbin \"quorun/zygote/Template.class\"\n"
    "class_end: .previous");

/* The beginning of the launcher's JavaMainArgs, the argument of its thread. */
static struct launch {
    int argc;
    char **argv;
    int mode;
    char *class_name;
    jint (*create)(JavaVM **, void **, void *);
} *launch;
static typeof(launch->create) create_jvm;
static void *(*launcher)(void *);

static bool is_template;
static const char *last_word;
static int name_index;

static JavaVM *jvm;

/* Times at which the program began, in milliseconds. They are 0 before. */
static jlong start_date, start_uptime;

/* Returns whether an option names no file of a job. A JVM reads archives, agents and files of options early in its start. */
static bool is_setting(const char *option) {
    static const char *const beginnings[] = {"-XX:+", "-XX:-", "-Xshare:", "-Xss", "-Xm", "-ea", "-client", "-Xlog:cds=off", "-D", "@/"};
    for (size_t i = 0; i < sizeof beginnings / sizeof *beginnings; i++)
        if (strncmp(option, beginnings[i], strlen(beginnings[i])) == 0) return true;
    const char *value = strchr(option, '=');
    return value != NULL && value[strspn(value, "=0123456789kmg")] == '\0';
}

__attribute__((constructor)) static void start(int argc, char **argv) {
    if (!(is_template = take_socket())) return;
    name_index = argc - 1;
    last_word = argv[name_index];
    for (int i = 1; i < name_index; i++)
        if (!is_setting(argv[i])) _exit(1);
    static const char *const variables[] = {"CLASSPATH", "JAVA_TOOL_OPTIONS", "JDK_JAVA_OPTIONS", "_JAVA_OPTIONS"};
    for (size_t i = 0; i < sizeof variables / sizeof *variables; i++)
        if (getenv(variables[i]) != NULL) _exit(1);
}

/* ---- the start of a program ---- */

/* Reads a file of arguments that has one short line, and returns the length without its end. Returns 0 for any other file. */
static size_t read_line(const char *path, char line[static PATH_MAX]) {
    int file = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
    ssize_t size = read(file, line, PATH_MAX);
    close(file);
    if (size <= 0 || size == PATH_MAX || memchr(line, '\n', (size_t)size) != line + size - 1) return 0;
    line[size - 1] = '\0';
    return (size_t)size - 1;
}

/* Returns the class that a file of arguments names after the options of another such file, or null if it has anything else. The
 * compilers of Kotlin and Scala write such a file. */
static char *class_after_options(const char *path, const char *options_path) {
    static char line[PATH_MAX], options[PATH_MAX];
    size_t length = read_line(options_path, options);
    if (length == 0 || read_line(path, line) <= length || memcmp(line, options, length) != 0 || line[length] != ' ') return NULL;
    char *name = line + length + 1;
    return strpbrk(name, " \t\r\f#\"'\\") == NULL ? name : NULL;
}

/* Hands the program to the launcher, if its command names a class. */
static bool take_class(struct program *program) {
    char *name = program->argv[name_index], *option = program->argv[name_index - 1];
    if (name[0] == '@' && option[0] == '@') name = class_after_options(name + 1, option + 1);
    if (name == NULL || strchr("-@", name[0]) != NULL || strstr(name, ".java") != NULL) return false;
    launch->class_name = name;
    launch->argc = program->argc - name_index - 1;
    launch->argv = program->argv + name_index + 1;
    return true;
}

static jlong milliseconds(clockid_t clock) {
    struct timespec now;
    clock_gettime(clock, &now);
    return now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

static jbyteArray bytes(JNIEnv *env, const char *text) {
    jbyteArray array = (*env)->NewByteArray(env, (jsize)strlen(text));
    if (array != NULL) (*env)->SetByteArrayRegion(env, array, 0, (jsize)strlen(text), (const jbyte *)text);
    return array;
}

/* Calls a method of Template.java. Ends the process if that throws. */
static void call(JNIEnv *env, jclass template, const char *name, const char *signature, ...) {
    jmethodID method = (*env)->GetStaticMethodID(env, template, name, signature);
    va_list arguments;
    va_start(arguments, signature);
    if (method != NULL) (*env)->CallStaticVoidMethodV(env, template, method, arguments);
    va_end(arguments);
    if (!(*env)->ExceptionCheck(env)) return;
    (*env)->ExceptionDescribe(env);
    _exit(1);
}

static void set_properties(JNIEnv *env, jclass template) {
    char *command;
    size_t size;
    FILE *words = open_memstream(&command, &size);
    fputs(launch->class_name, words);
    for (int i = 0; i < launch->argc; i++) fprintf(words, " %s", launch->argv[i]);
    fclose(words);
    const struct passwd *user = getpwuid(getuid());
    call(env, template, "setProperties", "([B[B)V", bytes(env, command), bytes(env, user != NULL ? user->pw_name : "?"));
    free(command);
}

static jint take_jvm(JavaVM **vm, void **env, void *options) {
    *vm = jvm;
    return (*jvm)->GetEnv(jvm, env, JNI_VERSION_10);
}

/* ---- the template ---- */

static jint create_and_serve(JavaVM **vm, void **created_env, void *options) {
    if (create_jvm(vm, created_env, options) != JNI_OK) _exit(1);
    jvm = *vm;
    begin_warm_up();
    JNIEnv *env = *created_env;
    jclass template = (*env)->DefineClass(env, NULL, NULL, class_begin, (jsize)(class_end - class_begin));
    if (template == NULL) _exit(1);
    call(env, template, "warm", "()V");

    if (serve_with_threads(take_class).argv == NULL) {
        call(env, template, "prove", "()V");
        _exit(0);
    }
    start_date = milliseconds(CLOCK_REALTIME);
    start_uptime = milliseconds(CLOCK_MONOTONIC);
    set_properties(env, template);
    launch->create = take_jvm;
    pthread_exit(launcher(launch));
}

int pthread_create(pthread_t *thread, const pthread_attr_t *attributes, void *(*function)(void *), void *argument) {
    if (is_template) {
        is_template = false;
        launcher = function;
        launch = argument;
        if (launch->argc != 0 || strcmp(launch->class_name, last_word) != 0) _exit(1);
        create_jvm = launch->create;
        launch->create = create_and_serve;
    }
    return ORIGINAL(pthread_create)(thread, attributes, function, argument);
}

/* ---- what the JVM has noted of the template ---- */

static jlong get_start_date(JNIEnv *env, jobject self) { return start_date; }

static jlong get_uptime(JNIEnv *env, jobject self) { return milliseconds(CLOCK_MONOTONIC) - start_uptime; }

jclass JVM_FindClassFromBootLoader(JNIEnv *env, const char *name);

/* Lets java.lang.management count from the start of the program. Its library calls this when it is loaded. */
void *JVM_GetManagement(jint version) {
    JNIEnv *env;
    if (start_date != 0 && (*jvm)->GetEnv(jvm, (void **)&env, JNI_VERSION_10) == JNI_OK) {
        JNINativeMethod methods[] = {{"getStartupTime", "()J", get_start_date}, {"getUptime0", "()J", get_uptime}};
        jclass owner = ORIGINAL(JVM_FindClassFromBootLoader)(env, "sun/management/VMManagementImpl");
        if (owner != NULL) (*env)->RegisterNatives(env, owner, methods, 2);
    }
    return ORIGINAL(JVM_GetManagement)(version);
}

/* The JVM reads the user time of a thread by the id that it had in the template. */
FILE *fopen64(const char *path, const char *mode) {
    pid_t id;
    int end = 0;
    char current[64];
    if (sscanf(path, "/proc/self/task/%d/stat%n", &id, &end) == 1 && end > 0 && path[end] == '\0') {
        snprintf(current, sizeof current, "/proc/self/task/%d/stat", current_thread_id(id));
        path = current;
    }
    return ORIGINAL(fopen64)(path, mode);
}
