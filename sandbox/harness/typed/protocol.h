// Reads the cases of a signature and writes their records, in C and C++. The module `signature` of the crate `languages` describes
// the protocol. All functions are inline, so that only those in use are compiled.

enum { QUORUN_MAX_ITEMS = 2000000, QUORUN_MAX_BYTES = 64 << 20 };

static struct {
    /// All cases, the next byte to read, and the beginning of the next case.
    char *input, *end, *at, *next;
    /// The record so far. Each value in it is followed by a comma.
    char *record;
    size_t length, items;
    /// The record that replaces it, if any.
    const char *failure;
    /// True while the harness follows the program's pointers.
    volatile bool is_in_snapshot;
    bool is_shared;
    FILE *records;
} quorun_io;

// Reading. The node has validated the input, and a list is counted when it begins, so closing brackets mean nothing.

static inline char quorun_peek(void) { return *(quorun_io.at += strspn(quorun_io.at, ",:]}")); }

static inline void quorun_enter(void) {
    quorun_peek();
    quorun_io.at++;
}

static inline char *quorun_closing_quote(char *at) {
    while (*at != '"') at += 1 + (*at == '\\');
    return at;
}

/// Enters a list or a map, and returns its length.
static inline int quorun_read_length(void) {
    quorun_enter();
    char *at = quorun_io.at;
    int commas = 0;
    for (int depth = 1; depth; at++) {
        char c = *at;
        if (c == '"') at = quorun_closing_quote(at + 1);
        commas += (c == ',') & (depth == 1);
        depth += (c == '[') + (c == '{') - (c == ']') - (c == '}');
    }
    return commas + (at > quorun_io.at + 1);
}

static inline bool quorun_read_null(void) { return quorun_peek() == 'n' && (quorun_io.at += 4); }

static inline bool quorun_read_bool(void) {
    bool value = quorun_peek() == 't';
    quorun_io.at += value ? 4 : 5;
    return value;
}

static inline long long quorun_read_long(void) {
    bool is_key = quorun_peek() == '"';
    long long value = strtoll(quorun_io.at + is_key, &quorun_io.at, 10);
    quorun_io.at += is_key;
    return value;
}

static inline double quorun_read_double(void) {
    quorun_peek();
    return strtod(quorun_io.at, &quorun_io.at);
}

/// Decodes a string within the input, and returns its beginning.
static inline char *quorun_read_text(size_t *length) {
    quorun_enter();
    char *text = quorun_io.at, *from = text, *to = text;
    for (char c; (c = *from++) != '"'; *to++ = c) {
        if (c != '\\') continue;
        if (*from == 'u') {
            char digits[] = {from[3], from[4], 0};
            c = (char)strtol(digits, NULL, 16);
            from += 5;
        } else {
            c = strchr("b\bf\fn\nr\rt\t\"\"\\\\", *from++)[1];
        }
    }
    quorun_io.at = from;
    *length = to - text;
    return text;
}

static inline char quorun_read_char(void) {
    size_t length;
    return *quorun_read_text(&length);
}

// Writing.

static inline void quorun_put(const char *text) {
    if (quorun_io.length + strlen(text) >= QUORUN_MAX_BYTES) quorun_io.failure = "!it is larger than 64 MiB";
    else quorun_io.length = stpcpy(quorun_io.record + quorun_io.length, text) - quorun_io.record;
}

/// Appends a text in the place of the last value's comma.
static inline void quorun_close(const char *text) {
    quorun_io.length -= quorun_io.record[quorun_io.length - 1] == ',';
    quorun_put(text);
}

/// Counts items of the result, and returns whether they are to be written.
static inline bool quorun_admit(size_t items) {
    if ((quorun_io.items += items) > QUORUN_MAX_ITEMS) quorun_io.failure = "!it has more than 2,000,000 items";
    return !quorun_io.failure;
}

static inline void quorun_write_null(void) { quorun_put("null,"); }

static inline void quorun_write_bool(bool value) { quorun_put(value ? "true," : "false,"); }

static inline void quorun_write_long(long long value) {
    char text[32];
    sprintf(text, "%lld,", value);
    quorun_put(text);
}

static inline void quorun_write_double(double value) {
    char text[32];
    if (!__builtin_isfinite(value)) quorun_io.failure = "!a number that is not finite";
    for (int digits = 15; digits <= 17; digits++) {
        sprintf(text, "%.*g,", digits, value);
        if (strtod(text, NULL) == value) break;
    }
    quorun_put(text);
}

/// Writes a result that should be an integer. The type holds any number, so a wrong one is not rounded into a right one.
static inline void quorun_write_number(long double value) {
    char text[48];
    if (!__builtin_isfinite(value)) quorun_io.failure = "!a number that is not finite";
    sprintf(text, "%.20Lg,", value);
    quorun_put(text);
}

static inline void quorun_write_text(const char *text, size_t length) {
    quorun_put("\"");
    for (const char *end = text + length; text < end && !quorun_io.failure;) {
        char chunk[256], *to = chunk;
        while (text < end && to < chunk + sizeof chunk - 8) {
            unsigned char c = *text++;
            if (c < ' ' || c == '"' || c == '\\') to += sprintf(to, "\\u%04x", c);
            else *to++ = c;
        }
        *to = 0;
        quorun_put(chunk);
    }
    quorun_put("\",");
}

static inline void quorun_write_char(char value) { quorun_write_text(&value, 1); }

static inline void quorun_write_empty_table(void) { quorun_put("[],"); }

static inline void quorun_begin_snapshot(void) {
    quorun_io.is_in_snapshot = true;
    quorun_put("[");
}

static inline void quorun_end_snapshot(void) {
    quorun_close("],");
    quorun_io.is_in_snapshot = false;
}

// Nodes.

/// A node with its rows in the input and in the current snapshot, or -1.
typedef struct QuorunEntry {
    void *node;
    int origin, row;
    struct QuorunEntry *children[4], *next_row;
} QuorunEntry;

/// The nodes of one kind.
typedef struct {
    void **given;
    /// A search tree that branches by the bits of an address's hash.
    QuorunEntry *entries;
    /// The rows of the current snapshot.
    QuorunEntry *first, *last;
} QuorunTable;

/// Returns the entry of a node, which it adds if necessary.
static inline QuorunEntry *quorun_entry(QuorunTable *table, void *node) {
    QuorunEntry **place = &table->entries;
    for (uint64_t hash = (uintptr_t)node * 0x9e3779b97f4a7c15u; *place; hash <<= 2) {
        if ((*place)->node == node) return *place;
        place = &(*place)->children[hash >> 62];
    }
    QuorunEntry *entry = *place = (QuorunEntry *)calloc(1, sizeof *entry);
    entry->node = node;
    entry->origin = entry->row = -1;
    return entry;
}

static inline void *quorun_read_node(QuorunTable *table) {
    long long row = quorun_read_long();
    return row < 0 ? NULL : table->given[row];
}

static inline void quorun_write_node(QuorunTable *table, void *node) {
    QuorunEntry *entry = node ? quorun_entry(table, node) : NULL;
    if (entry && entry->row < 0 && quorun_admit(1)) {
        entry->row = table->last ? table->last->row + 1 : 0;
        entry->next_row = NULL;
        *(table->last ? &table->last->next_row : &table->first) = entry;
        table->last = entry;
    }
    quorun_write_long(entry ? entry->row : -1);
}

/// Builds the nodes of a table. The last argument reads the links of `node`.
#define QUORUN_READ_TABLE(table, Type, create, ...)                                \
    {                                                                              \
        int rows = quorun_read_length();                                           \
        table.entries = NULL;                                                      \
        table.given = (void **)realloc(table.given, (rows + 1u) * sizeof(void *)); \
        for (int row = 0; row < rows; row++) {                                     \
            quorun_entry(&table, table.given[row] = create)->origin = row;         \
        }                                                                          \
        for (int row = 0; row < rows; row++) {                                     \
            Type *node = (Type *)table.given[row];                                 \
            quorun_enter();                                                        \
            node->val = quorun_read_long();                                        \
            __VA_ARGS__                                                            \
        }                                                                          \
    }

/// Writes the nodes that a snapshot has mentioned. The last argument writes the links of `node`, which can mention more.
#define QUORUN_WRITE_TABLE(table, Type, ...)                                                \
    quorun_put("[");                                                                        \
    for (QuorunEntry *entry = table.first; entry; entry = entry->next_row) {                \
        Type *node = (Type *)entry->node;                                                   \
        quorun_put("[");                                                                    \
        quorun_write_long(entry->origin);                                                   \
        quorun_write_long(node->val);                                                       \
        __VA_ARGS__                                                                         \
        quorun_close("],");                                                                 \
    }                                                                                       \
    for (QuorunEntry *entry = table.first; entry; entry = entry->next_row) entry->row = -1; \
    table.first = table.last = NULL;                                                        \
    quorun_close("],");

// Cases.

static inline void quorun_end_case(void) {
    quorun_close("]");
    fprintf(quorun_io.records, "%s\n", quorun_io.failure ? quorun_io.failure : quorun_io.record);
#ifdef __cplusplus
    std::cout.flush();
#endif
    if (quorun_io.is_shared) {
        fwrite("\0\x1e", 1, 2, stdout);
        fwrite("\0\x1e", 1, 2, stderr);
    }
    fflush(NULL);
}

/// Blames the result for a fault during a snapshot. Any other fault ends the process as usual.
static inline void quorun_on_fault(int number) {
    if (quorun_io.is_in_snapshot) {
        quorun_io.failure = "!it has an invalid pointer, or a size that is too large";
        quorun_end_case();
        _Exit(0);
    }
    fflush(stdout);
    signal(number, SIG_DFL);
    raise(number);
}

/// Ends the current case, and begins the next one. After the last one, it ends the process.
static inline bool quorun_next_case(void) {
    if (quorun_io.input) {
        quorun_end_case();
    } else {
        // UTF-8 has no such byte, so this reads all.
        size_t room = 0;
        long length = getdelim(&quorun_io.input, &room, 0xff, stdin);
        quorun_io.next = quorun_io.input;
        quorun_io.end = quorun_io.input + length;
        quorun_io.is_shared = (long)strlen(quorun_io.input) < length;
        // Only the pages in use take memory.
        quorun_io.record = (char *)malloc(QUORUN_MAX_BYTES);
        quorun_io.records = fopen("__quorun__/records", "w");
        // What a program has printed is there even if it is killed.
        setvbuf(stdout, NULL, _IOLBF, 0);
        signal(SIGSEGV, quorun_on_fault);
        signal(SIGFPE, quorun_on_fault);
    }
    if (quorun_io.next >= quorun_io.end) _Exit(0);

    quorun_io.at = quorun_io.next + 1;
    quorun_io.next += strlen(quorun_io.next) + 1;
    quorun_io.length = quorun_io.items = 0;
    quorun_io.failure = NULL;
    quorun_put("=[");
    return true;
}
