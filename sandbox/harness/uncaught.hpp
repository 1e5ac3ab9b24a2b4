// Records the exception that ends a C++ program.
#include <cxxabi.h>

namespace quorun {
static std::terminate_handler usual_terminate;

inline void record_and_terminate() {
    if (std::type_info* type = abi::__cxa_current_exception_type()) {
        const char* text = "";
        try {
            throw;
        } catch (const std::exception& error) {
            text = error.what();
        } catch (const char* thrown) {
            text = thrown;
        } catch (...) {
        }
        const char* name = abi::__cxa_demangle(type->name(), nullptr, nullptr, nullptr);
        if (FILE* records = fopen("__quorun__/records", "a")) {
            fprintf(records, "^%s%s%.*s\n", name ? name : "exception", *text ? ": " : "", int(strcspn(text, "\n")), text);
        }
    }
    std::cout.flush();
    fflush(nullptr);
    usual_terminate();
}

inline void record_uncaught() { usual_terminate = std::set_terminate(record_and_terminate); }
}  // namespace quorun
