// Linked into programs in C and C++. QUORUN_LIVE says that somebody sees what the program prints while it runs: then nothing
// waits in a buffer, where a crash or a limit would lose it.
#include <cstdio>
#include <cstdlib>
#include <ostream>

namespace std {
extern ostream cout __attribute__((weak)); // Programs in C have none.
}

__attribute__((constructor)) static void start() {
    if (std::getenv("QUORUN_LIVE") == nullptr) return;
    std::setvbuf(stdout, nullptr, _IONBF, 0);
    // Without sync_with_stdio std::cout has a buffer of its own.
    if (&std::cout != nullptr) std::cout.setf(std::ios_base::unitbuf);
}

// LeakSanitizer, a part of AddressSanitizer, needs ptrace. Sandboxes forbid that, and it would fail every program at its end.
extern "C" __attribute__((weak)) int __lsan_is_turned_off() { return 1; }
