// Runs an interactor of Polygon and then its checker, as one interactor of Kattis.
// INTERACTOR, and CHECKER or PYTHON_CHECKER, are the names of their sources.

#include <bits/stdc++.h>
#include <sys/wait.h>
#include <unistd.h>
#ifdef TESTLIB
#include TESTLIB
#endif

namespace quorun {
char written[] = "interaction.out";
char **args;
void check();

// Turns `input answer feedback/` into `input output answer`. glibc passes the arguments of main.
__attribute__((constructor(101))) void translate(int, char **argv) {
    argv[3] = argv[2];
    argv[2] = written;
    args = argv;
}

// Waits for a child, and ends with its verdict unless it has accepted.
void expect_success(pid_t child) {
    int status;
    if (child < 0 || waitpid(child, &status, 0) < 0 || !WIFEXITED(status)) _exit(3);
    int code = WEXITSTATUS(status);
    if (code == 1 || code == 2 || code == 4 || code == 8) _exit(43);
    if (code != 0) _exit(3);
}

// Returns only in the child that goes on to the interactor's main.
bool supervise() {
    signal(SIGPIPE, SIG_IGN);
    pid_t interactor = fork();
    if (interactor == 0) return true;
    dup2(STDERR_FILENO, STDOUT_FILENO);
    expect_success(interactor);
    pid_t checker = fork();
    if (checker == 0) {
        check();
        _exit(3);
    }
    expect_success(checker);
    _exit(42);
}
}  // namespace quorun

#ifdef PYTHON_CHECKER
void quorun::check() {
    // An uncaught exception would exit with 1, which means a wrong answer.
    const char *start =
        "import os, runpy, sys\n"
        "sys.excepthook = lambda *error: (sys.__excepthook__(*error), os._exit(3))\n"
        "del sys.argv[0]\n"
        "runpy.run_path(sys.argv[0], run_name='__main__')";
    execlp("python3", "python3", "-c", start, PYTHON_CHECKER, args[1], args[2], args[3], nullptr);
}
#else
namespace quorun_checker {
#include CHECKER
}
#undef int
void quorun::check() { exit(quorun_checker::main(4, args)); }
#endif

// The globals of testlib and of the checker exist by now.
static bool quorun_is_interactor = quorun::supervise();

#include INTERACTOR
