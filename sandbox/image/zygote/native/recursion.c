/* Python's module `sitecustomize`: lets recursion through `functools.cache` and generators go as deep as the stack allows.
 *
 * Python 3.13 gives each thread a fixed budget for nested calls in C, whatever `sys.setrecursionlimit` says. Once a program has
 * raised that limit, these two kinds of calls extend the budget when it runs low. A larger budget from the start would not do:
 * Python also uses all of it to destroy nested objects, so a long linked list would overflow the stack.
 */
#include <Python.h>

#include <pthread.h>
#include <sys/resource.h>

#if PY_VERSION_HEX >= 0x030e0000
#error "This version of Python measures its stack, and no longer needs this module"
#endif

enum { DEFAULT_LIMIT = 1000 };

/* Calls by which the budget is extended, and the bytes of stack that must be free for that. */
enum { EXTENSION = 1000, RESERVE = 2 << 20 };

static PyCFunction original_set_limit;
static ternaryfunc original_call;
static iternextfunc original_next;

__attribute__((noinline)) static int has_stack(void) {
    static _Thread_local void *end;
    static _Thread_local rlim_t known_limit;
    char *here = __builtin_frame_address(0);
    if (end != NULL && here - (char *)end > RESERVE) return 1;
    /* The program may have raised its limit. */
    struct rlimit limit;
    pthread_attr_t attributes;
    if (getrlimit(RLIMIT_STACK, &limit) || limit.rlim_cur == known_limit || pthread_getattr_np(pthread_self(), &attributes)) return 0;
    known_limit = limit.rlim_cur;
    pthread_attr_getstack(&attributes, &end, &(size_t){0});
    pthread_attr_destroy(&attributes);
    return here - (char *)end > RESERVE;
}

static PyObject *call_cached(PyObject *function, PyObject *arguments, PyObject *keywords) {
    int *budget = &PyThreadState_GetUnchecked()->c_recursion_remaining;
    if (*budget >= EXTENSION || !has_stack()) return original_call(function, arguments, keywords);
    *budget += EXTENSION;
    PyObject *result = original_call(function, arguments, keywords);
    *budget -= EXTENSION;
    return result;
}

static PyObject *resume_generator(PyObject *generator) {
    int *budget = &PyThreadState_GetUnchecked()->c_recursion_remaining;
    if (*budget >= EXTENSION || !has_stack()) return original_next(generator);
    *budget += EXTENSION;
    PyObject *result = original_next(generator);
    *budget -= EXTENSION;
    return result;
}

static PyObject *set_limit(PyObject *sys, PyObject *limit) {
    PyObject *result = original_set_limit(sys, limit);
    if (result == NULL || original_next != NULL || Py_GetRecursionLimit() <= DEFAULT_LIMIT) return result;
    original_next = PyGen_Type.tp_iternext;
    PyGen_Type.tp_iternext = resume_generator;
    PyObject *module = PyImport_ImportModuleLevel("_functools", NULL, NULL, NULL, 0);
    PyObject *cache = module != NULL ? PyObject_GetAttrString(module, "_lru_cache_wrapper") : NULL;
    if (cache != NULL && PyType_Check(cache)) {
        original_call = ((PyTypeObject *)cache)->tp_call;
        ((PyTypeObject *)cache)->tp_call = call_cached;
    }
    Py_XDECREF(cache);
    Py_XDECREF(module);
    PyErr_Clear();
    return result;
}

static PyModuleDef_Slot slots[] = {{Py_mod_multiple_interpreters, Py_MOD_PER_INTERPRETER_GIL_SUPPORTED}, {0, NULL}};
static PyModuleDef definition = {PyModuleDef_HEAD_INIT, .m_name = "sitecustomize", .m_slots = slots};

PyMODINIT_FUNC PyInit_sitecustomize(void) {
    PyObject *function = PySys_GetObject("setrecursionlimit");
    if (original_set_limit == NULL && function != NULL && PyCFunction_Check(function)) {
        PyMethodDef *method = ((PyCFunctionObject *)function)->m_ml;
        original_set_limit = method->ml_meth;
        method->ml_meth = set_limit;
    }
    return PyModuleDef_Init(&definition);
}
