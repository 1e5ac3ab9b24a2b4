// The conversions of C++ for a signature.
//
// It comes before the program, whose macros would change it. To compile quickly, it is not optimized, and uses few members of the
// containers: each is constructed anew in its final size, over an empty one that owns nothing.
#pragma GCC system_header
#pragma GCC push_options
#pragma GCC optimize("O0")
#include "../uncaught.hpp"
#include "protocol.h"

namespace quorun {
template <class Node> QuorunTable table;

template <class Node> Node* create() {
    if constexpr (__is_constructible(Node)) return new Node();
    else return new Node(0);
}

/// As members, the overloads can call each other in any order.
struct Value {
    static void read(int& value) { value = quorun_read_long(); }
    static void read(long long& value) { value = quorun_read_long(); }
    static void read(double& value) { value = quorun_read_double(); }
    static void read(bool& value) { value = quorun_read_bool(); }
    static void read(char& value) { value = quorun_read_char(); }
    static void read(std::vector<bool>::reference value) { value = quorun_read_bool(); }

    template <class Char> static void read(std::basic_string<Char>& value) {
        size_t length;
        const char* text = quorun_read_text(&length);
        new (&value) std::basic_string<Char>(text, length);
    }

    template <class Node> static void read(Node*& node) { node = (Node*)quorun_read_node(&table<Node>); }

    template <class T> static void read(std::optional<T>& value) {
        if (!quorun_read_null()) read(value.emplace());
    }

    template <class T> static void read(std::vector<T>& items) {
        size_t length = quorun_read_length();
        new (&items) std::vector<T>(length);
        for (size_t n = 0; n < length; n++) read(items[n]);
    }

    template <class Key, class T> static void read(std::unordered_map<Key, T>& entries) {
        for (int left = quorun_read_length(); left; left--) {
            Key key;
            read(key);
            read(entries[key]);
        }
    }

    static void write(int value) { quorun_write_long(value); }
    static void write(long long value) { quorun_write_long(value); }
    static void write(double value) { quorun_write_double(value); }
    static void write(long double value) { quorun_write_number(value); }
    static void write(bool value) { quorun_write_bool(value); }
    static void write(char value) { quorun_write_char(value); }
    static void write(const std::string& value) { quorun_write_text(value.data(), value.size()); }

    template <class Node> static void write(Node* node) { quorun_write_node(&table<Node>, node); }

    template <class T> static void write(const std::optional<T>& value) {
        if (value) write(*value);
        else quorun_write_null();
    }

    template <class T> static void write(const std::vector<T>& items) {
        size_t length = items.size();
        if (!quorun_admit(length)) return;
        quorun_put("[");
        for (size_t n = 0; n < length; n++) write(items[n]);
        quorun_close("],");
    }

    template <class Key, class T> static void write(const std::unordered_map<Key, T>& entries) {
        constexpr bool is_number = std::is_same_v<Key, int> || std::is_same_v<Key, long long>;
        if (!quorun_admit(entries.size())) return;
        quorun_put("{");
        for (const auto& entry : entries) {
            if (is_number) quorun_put("\"");
            write(entry.first);
            quorun_close(is_number ? "\":" : ":");
            write(entry.second);
        }
        quorun_close("},");
    }
};
}  // namespace quorun
#pragma GCC pop_options
