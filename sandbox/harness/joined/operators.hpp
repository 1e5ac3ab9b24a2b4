// Precedes a program in C++ that defines operators, as one line. record.h has the definitions.
extern long quorun_inside;
void quorun_operator();

// Counts a running call of the program.
struct QuorunInside {
    QuorunInside() { __atomic_add_fetch(&quorun_inside, 1, 0); }
    ~QuorunInside() { __atomic_sub_fetch(&quorun_inside, 1, 0); }
};
