// The program `node`, with the start-up snapshot that Node's own builds have and conda-forge's lacks. Without it, each start
// compiles and runs the source of Node's library.
#include <cstdlib>
#include <dlfcn.h>
#include <fcntl.h>
#include <node.h>
#include <string_view>
#include <sys/stat.h>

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

static mode_t type_of(int fd) {
    struct stat file;
    return fstat(fd, &file) == 0 ? file.st_mode & S_IFMT : 0;
}

// Returns whether this is a job that has all its input. In a dialogue, both sides could wait for room in their pipes.
static bool is_batch_job() {
    const char *user = std::getenv("USER");
    return user != nullptr && std::string_view(user) == "quorun" && type_of(0) == S_IFREG;
}

// Node makes a pipe non-blocking and queues what it has no room for, which process.exit() then drops. A job's output must be
// complete, as it would be in a file. So this wraps libuv's function, and lets stdout and stderr block as they do on Windows.
extern "C" int uv_pipe_open(void *pipe, int fd) {
    static const auto open = reinterpret_cast<decltype(&uv_pipe_open)>(dlsym(RTLD_NEXT, "uv_pipe_open"));
    int error = open(pipe, fd);
    if ((fd == 1 || fd == 2) && type_of(fd) == S_IFIFO && is_batch_job()) {
        fcntl(fd, F_SETFL, fcntl(fd, F_GETFL) & ~O_NONBLOCK);
    }
    return error;
}

int main(int argc, char **argv) {
    for (int i = 1; i < argc; i++) {
        if (std::string_view(argv[i]) == JOB_STACK) snapshot = {job_begin, job_end};
    }
    return node::Start(argc, argv);
}
