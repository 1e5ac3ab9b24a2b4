#include <fstream>
#include <iostream>

int main(int, char **argv) {
    int number = 0;
    std::ifstream(argv[1]) >> number;
    std::cout << number << std::endl;
    if (!(std::cin >> number)) return 2;
    std::ofstream(argv[2]) << number;
}
