/* Native part of the template interpreter, from which a sandbox forks its Python programs. The other part is
 * quorun_template.py; both are described there.
 *
 * The warden sends a `struct request` for each program, with the descriptors that the program gets. The program's process is
 * a copy of this one, but a child of the warden. Between the fork and the program it takes the same steps, in the same order,
 * as the warden's own children (`spawn/child.rs`).
 *
 * Between two jobs the warden may ask for a spare: a copy that is forked ahead, and gets its request on a socket of its own.
 *
 * It sets a field of Python's internal structures, so it serves only the version for which it was compiled.
 */
#define _GNU_SOURCE
#define Py_BUILD_CORE_MODULE
#include <Python.h>
#include <internal/pycore_interp.h>

#include <errno.h>
#include <fcntl.h>
#include <grp.h>
#include <linux/capability.h>
#include <link.h>
#include <linux/prctl.h>
#include <pthread.h>
#include <sched.h>
#include <signal.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

/* Descriptor of the socket to the warden. */
enum { WARDEN = 3 };

enum action { IMPORT, RUN, SPARE };

/* The first answer. It tells the warden that this template knows SPARE; the two are not always of the same release. */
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

static struct request request;
static int descriptors[DESCRIPTOR_COUNT];

/* Callbacks of quorun_template.py. */
static PyObject *prepare_state, *import_module, *rehearse, *begin, *adopt;
/* Closes files; returns whether the list has nothing else. */
static PyObject *close_files;
/* atexit._run_exitfuncs */
static PyObject *run_exit_functions;
/* Imported modules that programs have not imported yet, by name. */
static PyObject *hidden;
static PyObject *find_and_load;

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
    do length = recvmsg(WARDEN, &message, MSG_CMSG_CLOEXEC);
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
    return setgroups(0, NULL) || setresgid(user, user, user) || setresuid(user, user, user)
        || syscall(SYS_capset, &header, none) || prctl(PR_SET_DUMPABLE, 1);
}

static int write_oom_score(void) {
    int file = open("/proc/self/oom_score_adj", O_WRONLY | O_CLOEXEC);
    return file < 0 || write(file, "1000", 4) != 4 || close(file);
}

static int close_others(void) {
    unsigned report = (unsigned)descriptors[REPORT];
    if (close_range(report + 1, ~0U, 0) == 0 && (report == 3 || close_range(3, report - 1, 0) == 0)) return 0;
    /* Kernels before 5.9. */
    for (unsigned i = 3; i < 1024; i++)
        if (i != report) close((int)i);
    return 0;
}

static void prepare(void) {
    if (setsid() < 0) fail(SESSION);
    for (int i = 0; i < REPORT; i++)
        if (dup2(descriptors[i], i) < 0) fail(REDIRECT);
    if (request.has_terminal && ioctl(0, TIOCSCTTY, 0)) fail(REDIRECT);
    if (prctl(PR_SET_DUMPABLE, 1) || write_oom_score()) fail(OOM_SCORE);
    if (set_limits()) fail(LIMITS);
    if (change_user()) fail(USER);
    if (prctl(PR_SET_PDEATHSIG, SIGKILL)) fail(PARENT);
    if (chdir(request.text)) fail(FOLDER);
    if (close_others()) fail(DESCRIPTORS);
}

/* Splits strings that follow each other into an array that ends with a null pointer. */
static char **split(char *text, size_t size) {
    size_t count = 0;
    for (size_t i = 0; i < size; i++) count += text[i] == '\0';
    char **strings = calloc(count + 1, sizeof *strings), **next = strings;
    for (char *end = text + size; strings != NULL && text < end; text += strlen(text) + 1) *next++ = text;
    return strings;
}

/* ---- the program ---- */

/* Opens a program. Returns NULL if Python would not read it as source text. */
static FILE *open_source(const char *name) {
    FILE *file = fopen(name, "rbe");
    if (file == NULL) return NULL;
    struct stat status;
    unsigned char beginning[2] = {0};
    unsigned magic = (unsigned)PyImport_GetMagicNumber() & 0xffff;
    /* An archive has its directory at the end, with a comment of up to 64 KiB. */
    static char end[65557];
    long rest = -1;
    if (fstat(fileno(file), &status) == 0 && S_ISREG(status.st_mode))
        rest = status.st_size > (off_t)sizeof end ? (long)sizeof end : (long)status.st_size;
    if (rest < 0 || pread(fileno(file), beginning, 2, 0) < 0 || (beginning[0] | beginning[1] << 8) == (int)magic
        || pread(fileno(file), end, (size_t)rest, status.st_size - rest) != rest
        || memmem(end, (size_t)rest, "PK\5\6", 4) != NULL) {
        fclose(file);
        return NULL;
    }
    return file;
}

static int flush(const char *name) {
    PyObject *stream = PySys_GetObject(name);
    if (stream == NULL || stream == Py_None) return 0;
    PyObject *closed = PyObject_GetAttrString(stream, "closed");
    PyObject *done = closed == Py_True ? Py_NewRef(Py_None) : PyObject_CallMethod(stream, "flush", NULL);
    int failed = done == NULL;
    Py_XDECREF(closed);
    Py_XDECREF(done);
    PyErr_Clear();
    return failed;
}

/* Runs the program and returns its exit code, or -SIGINT if that interrupted it. */
static int run(FILE *file, const char *name) {
    PyObject *main = PyModule_GetDict(PyImport_AddModule("__main__"));
    PyCompilerFlags flags = _PyCompilerFlags_INIT;
    PyObject *value = PyRun_FileExFlags(file, name, Py_file_input, main, main, 1, &flags);
    PyObject *error = PyErr_GetRaisedException();
    flush("stderr");
    flush("stdout");
    int code = 0;
    if (value == NULL) {
        PyObject *wanted = NULL;
        code = 1;
        if (Py_IS_TYPE(error, (PyTypeObject *)PyExc_KeyboardInterrupt)) code = -SIGINT;
        if (PyErr_GivenExceptionMatches(error, PyExc_SystemExit)) wanted = PyObject_GetAttrString(error, "code");
        PyErr_Clear();
        PyObject *stream = PySys_GetObject("stderr");
        if (wanted == Py_None || (wanted != NULL && PyLong_CheckExact(wanted))) {
            code = wanted == Py_None ? 0 : (int)PyLong_AsLongLong(wanted);
            Py_DECREF(error);
        } else if (wanted != NULL && PyUnicode_CheckExact(wanted) && stream != NULL && stream != Py_None) {
            if (PyFile_WriteObject(wanted, stream, Py_PRINT_RAW) == 0) PyFile_WriteString("\n", stream);
            Py_DECREF(error);
        } else {
            PyErr_SetRaisedException(error);
            /* Does not return after any other SystemExit. */
            PyErr_Print();
        }
        PyErr_Clear();
        Py_XDECREF(wanted);
    }
    Py_XDECREF(value);
    PyDict_DelItemString(main, "__file__");
    PyErr_Clear();
    PyDict_DelItemString(main, "__cached__");
    PyErr_Clear();
    return code;
}

/* The first object that the collector finds after those of the program. */
static PyObject *oldest;

static int set_oldest(PyObject *object, void *unused) {
    oldest = object;
    return 0;
}

/* Tells the objects that exist from those that the program will create. Call it right after gc.freeze(). */
static PyObject *mark(PyObject *self, PyObject *unused) {
    PyUnstable_GC_VisitObjects(set_oldest, NULL);
    Py_RETURN_NONE;
}

/* Returns whether a weak reference calls something when its object is destroyed. Functions with which Python itself, weak
 * collections and `logging` forget an object do not count. */
static int has_callback(PyObject *reference) {
    static const char *const forgetful[] = {"weakref", "_weakrefset", "logging"};
    PyObject *callback = ((PyWeakReference *)reference)->wr_callback;
    if (callback != NULL && PyCFunction_Check(callback)) return ((PyCFunctionObject *)callback)->m_ml->ml_name[0] != '_';
    PyObject *module = callback != NULL && PyFunction_Check(callback) ? PyFunction_GetModule(callback) : NULL;
    for (size_t i = 0; module != NULL && PyUnicode_Check(module) && i < sizeof forgetful / sizeof *forgetful; i++)
        if (PyUnicode_CompareWithASCIIString(module, forgetful[i]) == 0) return 0;
    return callback != NULL;
}

/* Objects of a program that do something when they are destroyed. */
struct finalizers {
    PyObject *list;
    int too_many;
    /* The program has called functions of a library in C. Nobody knows what they did. */
    int uses_c;
};

static int find_finalizer(PyObject *object, void *found) {
    struct finalizers *finalizers = found;
    PyTypeObject *type = Py_TYPE(object);
    if (object == oldest) return 0;
    finalizers->uses_c |= strcmp(type->tp_name, "CDLL") == 0;
    if (type->tp_finalize != NULL || type->tp_del != NULL || (PyWeakref_Check(object) && has_callback(object))
        /* The collector does not know the objects of this class. */
        || (PyType_Check(object) && ((PyTypeObject *)object)->tp_finalize != NULL
            && !PyType_HasFeature((PyTypeObject *)object, Py_TPFLAGS_HAVE_GC))) {
        finalizers->too_many |= PyList_GET_SIZE(finalizers->list) == 100 || PyList_Append(finalizers->list, object) < 0;
    }
    return !finalizers->too_many;
}

/* Returns whether the program has no other threads. */
static int is_alone(void) { return PyThreadState_Next(PyInterpreterState_ThreadHead(PyInterpreterState_Get())) == NULL; }

/* Ends the objects that do something when they are destroyed. Returns whether they need an end by Python itself. */
static int finalize(struct finalizers *finalizers) {
    finalizers->list = PyList_New(0);
    if (finalizers->list == NULL) return 1;
    PyUnstable_GC_VisitObjects(find_finalizer, finalizers);
    int is_simple = !finalizers->too_many && PyList_GET_SIZE(finalizers->list) == 0;
    if (!finalizers->too_many && !is_simple) is_simple = PyObject_CallOneArg(close_files, finalizers->list) == Py_True;
    PyErr_Clear();
    Py_CLEAR(finalizers->list);
    return !is_simple;
}

/* Number of shared libraries that were ever loaded. */
static unsigned long long libraries;

static int count_libraries(struct dl_phdr_info *library, size_t size, void *count) {
    *(unsigned long long *)count = library->dlpi_adds;
    return 1;
}

/* Ends the process as Python does at the end of a program.
 *
 * Python destroys all modules then, and the libraries their own objects. In a forked process this copies most of the template's
 * memory. It is left out where nobody can notice: if the program has no other threads, no objects that do something when they
 * are destroyed, and no libraries of its own. */
static _Noreturn void finish(int code) {
    struct finalizers finalizers = {0};
    int is_simple = is_alone() && PyObject_CallNoArgs(run_exit_functions) != NULL && is_alone() && !flush("stdout")
        && !flush("stderr") && !finalize(&finalizers);
    PyErr_Clear();
    if (is_simple) {
        /* The program may have replaced them. */
        flush("__stdout__");
        flush("__stderr__");
    } else if (Py_FinalizeEx() < 0) {
        code = 120;
    }
    if (code == -SIGINT) {
        signal(SIGINT, SIG_DFL);
        kill(getpid(), SIGINT);
        code = 128 + SIGINT;
    }
    unsigned long long libraries_now = 0;
    dl_iterate_phdr(count_libraries, &libraries_now);
    if (finalizers.uses_c || libraries_now != libraries) exit(code);
    fflush(NULL);
    _exit(code);
}

/* Lets a program find the modules in its own folder first. */
static int add_folder(char *program) {
    *strrchr(program, '/') = '\0';
    const char *folder = *program == '\0' ? "/" : program;
    /* For hints in messages about modules with the name of another one. */
    PyInterpreterState_Get()->config.sys_path_0 = Py_DecodeLocale(folder, NULL);
    PyObject *path = PyUnicode_DecodeFSDefault(folder);
    return path == NULL || PyList_Insert(PySys_GetObject("path"), 0, path);
}

static _Noreturn void run_program(void) {
    prepare();
    char *arguments = request.text + request.folder, *environment = arguments + request.arguments;
    memory.arg_start = (uintptr_t)arguments;
    memory.arg_end = memory.env_start = (uintptr_t)environment;
    memory.env_end = memory.env_start + request.environment;
    memory.brk = (uintptr_t)sbrk(0);
    char **argv = split(arguments, request.arguments);
    environ = split(environment, request.environment);
    if (argv == NULL || environ == NULL || prctl(PR_SET_MM, PR_SET_MM_MAP, &memory, sizeof memory, 0)) fail(EXECUTE);

    char *executable = NULL;
    PyObject *program = PyObject_CallFunction(begin, "y#y#", arguments, (Py_ssize_t)request.arguments, environment,
                                              (Py_ssize_t)request.environment);
    char *name, *folder = NULL;
    FILE *file = NULL;
    if (program != NULL && PyArg_ParseTuple(program, "ss", &executable, &name)) file = open_source(name);
    if (file == NULL || !(folder = realpath(name, NULL)) || add_folder(folder)) {
        /* An interpreter of its own will say what is wrong, or can do more than this one. */
        execve(executable != NULL ? executable : "/proc/self/exe", argv, environ);
        fail(EXECUTE);
    }
    free(argv);
    if (getenv("PYTHONUNBUFFERED") != NULL) {
        setvbuf(stdin, NULL, _IONBF, 0);
        setvbuf(stdout, NULL, _IONBF, 0);
        setvbuf(stderr, NULL, _IONBF, 0);
    }
    dl_iterate_phdr(count_libraries, &libraries);
    close(descriptors[REPORT]);
    finish(run(file, name));
}

/* ---- the template ---- */

/* Waits in a spare for the request of its program, and confirms it. */
static void wait_as_spare(void) {
    if (dup2(descriptors[0], WARDEN) < 0 || close(descriptors[0])) _exit(1);
    PyObject *done = PyObject_CallNoArgs(rehearse);
    int64_t confirmation = 0;
    if (done == NULL || !receive() || write(WARDEN, &confirmation, sizeof confirmation) < 0) _exit(1);
    Py_DECREF(done);
}

static int64_t fork_program(void) {
    PyOS_BeforeFork();
    /* Like fork() of the C library, except that the child is the warden's. */
    int flags = CLONE_PARENT | CLONE_CHILD_SETTID | CLONE_CHILD_CLEARTID | SIGCHLD;
    /* The order of the last two arguments depends on the processor; the one that is no address is ignored. */
    long process = syscall(SYS_clone, flags, 0, 0, thread_id, thread_id);
    if (process == 0) {
        syscall(SYS_set_robust_list, robust_list, robust_length);
        PyOS_AfterFork_Child();
        if (request.action == SPARE) wait_as_spare();
        run_program();
    }
    int64_t result = process < 0 ? -errno : process;
    PyOS_AfterFork_Parent();
    for (int i = 0; i < DESCRIPTOR_COUNT && descriptors[i] >= 0; i++) close(descriptors[i]);
    return result;
}

/* Serves the warden until it closes the socket. Python calls this to ask how it should read its program. That is the last step
 * of its own start, and no Python code waits for the answer. */
static PyObject *serve(PyObject *self, PyObject *path) {
    int64_t result = HAS_SPARES;
    if (PyList_SetSlice(PySys_GetObject("path_hooks"), 0, 1, NULL) || PyDict_DelItem(PySys_GetObject("path_importer_cache"), path)
        || PyObject_CallNoArgs(prepare_state) == NULL)
        _exit(1);
    while (write(WARDEN, &result, sizeof result) == sizeof result && receive()) {
        if (request.action == IMPORT) {
            PyObject *done = PyObject_CallFunction(import_module, "s", request.text);
            Py_XDECREF(done);
            if (done == NULL) PyErr_WriteUnraisable(import_module);
            result = 0;
        } else {
            result = fork_program();
        }
        /* The next program must not find the arguments of this one. */
        explicit_bzero(&request, offsetof(struct request, text) + request.folder + request.arguments + request.environment);
    }
    _exit(0);
}

/* Replaces importlib's function of the same name, which imports a module that is not in sys.modules. */
static PyObject *import_hidden(PyObject *self, PyObject *const *arguments, Py_ssize_t count) {
    if (count == 2 && PyDict_Contains(hidden, arguments[0]) == 1) {
        PyObject *module = PyObject_CallOneArg(adopt, arguments[0]);
        if (module != Py_None) return module;
        Py_DECREF(module);
    }
    return PyObject_Vectorcall(find_and_load, arguments, (size_t)count, NULL);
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

/* setup(hidden, find_and_load, prepare, import_module, rehearse, begin, adopt, close_files, run_exit_functions) */
static PyObject *setup(PyObject *self, PyObject *arguments) {
    if (!PyArg_ParseTuple(arguments, "OOOOOOOOO", &hidden, &find_and_load, &prepare_state, &import_module, &rehearse, &begin,
                          &adopt, &close_files, &run_exit_functions)) return NULL;
    Py_INCREF(arguments);
    if (Py_Version != PY_VERSION_HEX || prctl(PR_SET_DUMPABLE, 0) || prctl(PR_GET_TID_ADDRESS, &thread_id)
        || syscall(SYS_get_robust_list, 0, &robust_list, &robust_length) || read_memory_map()) {
        PyErr_SetString(PyExc_ImportError, "this kernel or this version of Python does not support it");
        return NULL;
    }
    Py_RETURN_NONE;
}

static PyMethodDef functions[] = {
    {"setup", setup, METH_VARARGS, NULL},
    {"mark", mark, METH_NOARGS, NULL},
    {"serve", serve, METH_O, NULL},
    {"import_hidden", (PyCFunction)(void (*)(void))import_hidden, METH_FASTCALL, NULL},
    {NULL, NULL, 0, NULL},
};

static struct PyModuleDef definition = {
    PyModuleDef_HEAD_INIT, .m_name = "_quorun_template", .m_size = -1, .m_methods = functions};

PyMODINIT_FUNC PyInit__quorun_template(void) { return PyModule_Create(&definition); }
