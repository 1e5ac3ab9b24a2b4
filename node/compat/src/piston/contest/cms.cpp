// Linked into a checker of CMS, which takes the expected output before the program's, and prints a
// score to stdout and a message to stderr. Quorun passes the two files in the other order, and reads
// "score S" and the message from stdout.
#include <cstdio>
#include <sys/wait.h>
#include <unistd.h>
#include <utility>

enum { BROKEN = 3, SCORED = 7 };

// Runs before the checker's own constructors. The child goes on to its main().
__attribute__((constructor(101))) static void supervise(int, char **argv) {
    std::FILE *out = std::tmpfile(), *err = std::tmpfile();
    pid_t child = out && err ? fork() : -1;
    if (child == 0) {
        std::swap(argv[2], argv[3]);
        dup2(fileno(out), STDOUT_FILENO);
        dup2(fileno(err), STDERR_FILENO);
        return;
    }
    if (child < 0 || waitpid(child, nullptr, 0) < 0) {
        std::perror("the checker cannot be started");
        _exit(BROKEN);
    }
    std::rewind(out);
    std::rewind(err);
    double score;
    bool scored = std::fscanf(out, "%lf", &score) == 1;
    if (scored) std::printf("score %.9f\n", score);
    else std::puts("it printed no score");
    for (int c; (c = std::fgetc(err)) != EOF;) std::putchar(c);
    std::fflush(stdout);
    _exit(scored ? SCORED : BROKEN);
}
