// Stands between a program in C or C++ and its tests, and writes the record of the assertion.
#undef int
#undef NDEBUG
#include <assert.h>
#include <stdio.h>

static char quorun_kind = '?';

// Number of running calls of the program. Before and after the tests' main, only the program runs.
long quorun_inside = 1;

void quorun_checked(void) { quorun_kind = '='; }

void quorun_passed(void) {
    char quorun_proof[64];
    quorun_inside++;
    if (!fgets(quorun_proof, sizeof quorun_proof, fopen("__quorun__/proofs", "r"))) return;

    FILE *quorun_record = fopen("__quorun__/records", "w");
    fprintf(quorun_record, "%c%s\n", quorun_kind, quorun_proof);
    fclose(quorun_record);
}

int quorun_exit_status(int quorun_status) {
    if (quorun_status == 0) quorun_passed();
    return quorun_status;
}

void quorun_returned(char *quorun_guard) {
    (void)quorun_guard;
    quorun_passed();
}

// Fails the assertion if the tests themselves have applied an operator of the program.
void quorun_operator(void) {
    if (quorun_inside) return;

    FILE *quorun_record = fopen("__quorun__/records", "w");
    fputs("!an object of the program answers with an operator of its own\n", quorun_record);
    fclose(quorun_record);
    __builtin__Exit(0);
}

#ifdef __cplusplus
#define QUORUN_CHECKED (__builtin_is_constant_evaluated() ? (void)0 : quorun_checked())
#else
#define QUORUN_CHECKED quorun_checked()
#endif
#define QUORUN_ASSERTED assert((QUORUN_CHECKED, 1))
#define QUORUN_BRANCH if (QUORUN_CHECKED, 0) __builtin_unreachable(); else

// The variable is cleaned up when main returns, but not when the program exits.
#define QUORUN_MAIN __attribute__((cleanup(quorun_returned))) char quorun_guard = quorun_inside--
