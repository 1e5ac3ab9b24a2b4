// The program `node`, with the start-up snapshot that Node's own builds have and conda-forge's lacks. Without it, each start
// compiles and runs the source of Node's library.
#include <node.h>
#include <string_view>

// libnode.so exports these without declaring them in its headers.
namespace node {
struct SnapshotData {
    static const SnapshotData *FromEmbedderWrapper(const EmbedderSnapshotData *data);
};

struct SnapshotBuilder {
    static const SnapshotData *GetEmbeddedSnapshotData();
};
} // namespace node

// V8 only uses the compiled code in a snapshot with the stack size that it was made for. One is for Node's default, and one for
// that of a job.
extern "C" const char default_begin[], job_begin[], job_end[];
asm(".section .rodata\n"
    "default_begin: .incbin \"default.snapshot\"\n"
    "job_begin: .incbin \"job.snapshot\"\n"
    "job_end: .previous");

static std::string_view snapshot(default_begin, job_begin);

// Replaces the library's function, which returns no snapshot.
const node::SnapshotData *node::SnapshotBuilder::GetEmbeddedSnapshotData() {
    static const auto data = EmbedderSnapshotData::FromBlob(snapshot);
    return SnapshotData::FromEmbedderWrapper(data.get());
}

int main(int argc, char **argv) {
    for (int i = 1; i < argc; i++) {
        if (std::string_view(argv[i]) == JOB_STACK) snapshot = {job_begin, job_end};
    }
    return node::Start(argc, argv);
}
