// Calls a function of a C++ program for each test case. `judging::calls` in the executor describes the protocol.
//
// It comes before the program, whose macros would change it, and is not optimized, which would double the time of a compilation.
#pragma GCC push_options
#pragma GCC optimize("O0")
#include "uncaught.hpp"

namespace quorun {
using std::string;

/// A value that does not fit its type, as a record.
struct Mismatch {
    string record;
};

template <class T, class = void> constexpr bool is_list = false;
template <class T> constexpr bool is_list<T, std::void_t<typename T::iterator>> = true;
template <class T, class = void> constexpr bool is_map = false;
template <class T> constexpr bool is_map<T, std::void_t<typename T::mapped_type>> = true;
template <class T, class = void> constexpr bool is_tuple = false;
template <class T> constexpr bool is_tuple<T, std::void_t<decltype(std::tuple_size<T>::value)>> = true;
template <class T> constexpr bool is_optional = false;
template <class T> constexpr bool is_optional<std::optional<T>> = true;
template <class T, class = void> constexpr bool is_list_node = false;
template <class T> constexpr bool is_list_node<T*, std::void_t<decltype(T::val), decltype(T::next)>> = true;
template <class T, class = void> constexpr bool is_tree_node = false;
template <class T> constexpr bool is_tree_node<T*, std::void_t<decltype(T::val), decltype(T::left), decltype(T::right)>> = true;

/// Calls a function with each link of a ListNode or TreeNode.
template <class Node, class Visit> void each_link(Node* node, Visit visit) {
    if constexpr (is_tree_node<Node*>) visit(node->left), visit(node->right);
    else visit(node->next);
}

/// Reads JSON that the node has validated.
struct Reader {
    const char* at;

    /// Skips separators, and then a word if it follows.
    bool take(const char* word) {
        at += strspn(at, " \t\r\n,:");
        return !strncmp(at, word, strlen(word)) && (at += strlen(word));
    }

    static void require(bool fits, const char* type) {
        if (!fits) throw Mismatch{string("?an argument does not fit its type: ") + type};
    }

    unsigned escaped_unit() {
        at += 4;
        return std::stoul(string(at - 4, 4), nullptr, 16);
    }

    string text() {
        require(take("\""), "a string");
        string text;
        for (char c; (c = *at++) != '"';) {
            if (c != '\\') text += c;
            else if ((c = *at++) != 'u') text += "\b\f\n\r\t\"\\/"[std::string_view("bfnrt\"\\/").find(c)];
            else {
                unsigned point = escaped_unit();
                if (point >> 10 == 0x36 && take("\\u")) point = 0x10000 + ((point & 0x3ff) << 10) + (escaped_unit() & 0x3ff);
                int more = (point >= 0x80) + (point >= 0x800) + (point >= 0x10000);
                text += char("\0\xc0\xe0\xf0"[more] | point >> 6 * more);
                while (more--) text += char(0x80 | (point >> 6 * more & 0x3f));
            }
        }
        return text;
    }

    template <class T> T read() {
        take("");
        if constexpr (std::is_same_v<T, bool>) {
            if (take("true")) return true;
            require(take("false"), "bool");
            return false;
        } else if constexpr (std::is_same_v<T, char>) {
            string one = text();
            require(one.size() == 1, "char");
            return one[0];
        } else if constexpr (std::is_arithmetic_v<T>) {
            // A long double holds every integer of 64 bits.
            char* end;
            long double number = std::is_same_v<T, double> ? strtod(at, &end) : strtold(at, &end);
            require(std::exchange(at, end) != end, "a number");
            bool is_in_range = number >= std::numeric_limits<T>::lowest() && number <= std::numeric_limits<T>::max();
            require(std::is_floating_point_v<T> || (is_in_range && T(number) == number), "an integer of this size");
            return T(number);
        } else if constexpr (std::is_same_v<T, string>) {
            return text();
        } else if constexpr (std::is_convertible_v<T, std::string_view>) {
            return (new string(text()))->data();
        } else if constexpr (is_list_node<T> || is_tree_node<T>) {
            // A list has its values, and a tree its levels, in which null is a missing child.
            using Node = std::remove_cv_t<std::remove_pointer_t<T>>;
            std::vector<Node*> nodes;
            if (take("null")) return nullptr;
            for (require(take("["), "a list of nodes"); !take("]");) nodes.push_back(take("null") ? nullptr : new Node{read<decltype(Node::val)>()});
            size_t child = 1;
            for (Node* node : nodes) {
                if (node) each_link(node, [&](Node*& link) { link = child < nodes.size() ? nodes[child++] : nullptr; });
            }
            return nodes.empty() ? nullptr : nodes[0];
        } else if constexpr (is_optional<T>) {
            return take("null") ? T() : T(read<typename T::value_type>());
        } else if constexpr (is_tuple<T>) {
            T items{};
            require(take("["), "a tuple");
            std::apply([&](auto&... item) { ((item = read<std::decay_t<decltype(item)>>()), ...); }, items);
            require(take("]"), "a shorter tuple");
            return items;
        } else if constexpr (is_map<T>) {
            using Key = typename T::key_type;
            T entries;
            for (require(take("{"), "a map"); !take("}");) {
                Key key = std::is_arithmetic_v<Key> && !std::is_same_v<Key, char> ? Reader{text().c_str()}.read<Key>() : read<Key>();
                entries.emplace(key, read<typename T::mapped_type>());
            }
            return entries;
        } else if constexpr (is_list<T>) {
            T items;
            for (require(take("["), "a list"); !take("]");) items.insert(items.end(), read<typename T::value_type>());
            return items;
        } else {
            throw Mismatch{"?a parameter has a type that JSON lacks"};
        }
    }

    /// Returns the length of the list that follows.
    size_t length() const {
        Reader ahead{at};
        size_t items = 0;
        ahead.take("[");
        for (int depth = 1; depth;) {
            if (ahead.take("]") || ahead.take("}")) {
                depth--;
                continue;
            }
            items += depth == 1;
            if (ahead.take("[") || ahead.take("{")) depth++;
            else if (*ahead.at == '"') ahead.text();
            else ahead.at += strcspn(ahead.at, ",]}");
        }
        return items;
    }
};

template <class T> void encode(const T& value, string& out) {
    size_t begin = out.size() + 1;
    [[maybe_unused]] auto next = [&]() -> string& { return out.size() > begin ? out += ',' : out; };
    [[maybe_unused]] char buffer[64];
    if constexpr (std::is_same_v<T, bool>) {
        out += value ? "true" : "false";
    } else if constexpr (std::is_same_v<T, char>) {
        quorun::encode(string(1, value), out);
    } else if constexpr (std::is_arithmetic_v<T>) {
        if (!std::isfinite((long double)value)) throw Mismatch{"!a number that is not finite"};
        out.append(buffer, std::to_chars(buffer, buffer + sizeof buffer, value).ptr);
    } else if constexpr (std::is_convertible_v<T, std::string_view>) {
        out += '"';
        for (unsigned char c : std::string_view(value)) {
            if (c < ' ' || c == '"' || c == '\\') out.append(buffer, sprintf(buffer, "\\u%04x", c));
            else out += char(c);
        }
        out += '"';
    } else if constexpr (is_list_node<T> || is_tree_node<T>) {
        std::vector<T> nodes{value};
        for (size_t n = 0; n < nodes.size(); n++) {
            if (nodes[n] && n > 2'000'000) throw Mismatch{"!its nodes form a cycle, or are too many"};
            if (nodes[n]) each_link(nodes[n], [&](T link) { nodes.push_back(link); });
        }
        while (!nodes.empty() && !nodes.back()) nodes.pop_back();
        out += '[';
        for (T node : nodes) {
            if (node) quorun::encode(node->val, next());
            else next() += "null";
        }
        out += ']';
    } else if constexpr (is_optional<T>) {
        if (value) quorun::encode(*value, out);
        else out += "null";
    } else if constexpr (is_map<T>) {
        out += '{';
        for (const auto& [key, item] : value) {
            string name;
            quorun::encode(key, name);
            if (name[0] == '"') next() += name;
            else quorun::encode(name, next());
            quorun::encode(item, out += ':');
        }
        out += '}';
    } else if constexpr (is_list<T> || is_tuple<T>) {
        out += '[';
        if constexpr (is_list<T>) for (const auto& item : value) quorun::encode(item, next());
        else std::apply([&](const auto&... item) { (quorun::encode(item, next()), ...); }, value);
        out += ']';
    } else {
        throw Mismatch{"!its type is no number, string, list or map"};
    }
}

/// Writes the record that `call` returns for each test case, and ends the process.
template <class Call> void each_case(Call call) {
    string cases;
    char buffer[1 << 16];
    while (size_t length = fread(buffer, 1, sizeof buffer, stdin)) cases.append(buffer, length);
    FILE* records = fopen("__quorun__/records", "w");
    bool is_shared = cases.find('\0') != string::npos;
    for (size_t at = 0; at < cases.size(); at += strlen(&cases[at]) + 1) {
        try {
            fprintf(records, "%s\n", call(Reader{&cases[at]}).c_str());
        } catch (const Mismatch& mismatch) {
            fprintf(records, "%s\n", mismatch.record.c_str());
        }
        std::cout.flush();
        if (is_shared) for (FILE* stream : {stdout, stderr}) fwrite("\0\x1e", 1, 2, stream);
        fflush(nullptr);
    }
    _Exit(0);
}

template <class R, class... A, class Function> void call(Function function) {
    quorun::each_case([&](Reader reader) {
        size_t given = reader.length();
        if (given != sizeof...(A)) return "?it takes " + std::to_string(sizeof...(A)) + " arguments, and the test has " + std::to_string(given);
        reader.take("[");
        std::tuple<std::decay_t<A>...> arguments{reader.read<std::decay_t<A>>()...};
        auto forwarded = [&](auto&... argument) { return function(static_cast<A&&>(argument)...); };
        string record = std::is_void_v<R> ? "=null" : "=";
        if constexpr (std::is_void_v<R>) std::apply(forwarded, arguments);
        else quorun::encode(std::apply(forwarded, arguments), record);
        return record;
    });
}

template <class R, class... A> void run(R (*function)(A...)) { quorun::call<R, A...>(function); }

template <class R, class C, class... A> void run(R (C::*method)(A...)) {
    quorun::call<R, A...>([=](A&&... argument) { return (*std::make_unique<C>().*method)(std::forward<A>(argument)...); });
}

template <class R, class C, class... A> void run(R (C::*method)(A...) const) {
    quorun::call<R, A...>([=](A&&... argument) { return (*std::make_unique<C>().*method)(std::forward<A>(argument)...); });
}

inline void missing(const char* name) {
    each_case([=](Reader) { return string("?the program has no function ") + name; });
}

/// Returns a function that is not overloaded.
template <class Function> Function choose(Function function, long) { return function; }

/// These choose among overloads by the number of the tests' arguments, from which the node makes the macros.
#ifdef QUORUN_PARAMETERS
template <class R QUORUN_CLASSES> auto choose(R (*function)(QUORUN_PARAMETERS), int) { return function; }
template <class R, class C QUORUN_CLASSES> auto choose(R (C::*method)(QUORUN_PARAMETERS), int) { return method; }
#endif
}  // namespace quorun
#pragma GCC pop_options
