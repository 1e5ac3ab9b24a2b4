#include <fstream>

int main(int, char **argv) {
    int written = 0, answer = 0;
    std::ifstream(argv[2]) >> written;
    std::ifstream(argv[3]) >> answer;
    return written == answer ? 0 : 1;
}
