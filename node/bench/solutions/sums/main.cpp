#include <iostream>

int main() {
    long long sum = 0;
    for (long long number; std::cin >> number;) {
        sum += number;
        // Many submissions flush every line like this.
        std::cout << sum << std::endl;
    }
}
