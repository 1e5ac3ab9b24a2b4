// Makes the calls of a signature. In the crate `languages`, `signature` describes the cases and records, and
// `families::reflection` the first argument. It keeps to C# 7.0, which Mono compiles.
namespace __quorun__ {
    // Here they take precedence over the program's classes.
    using System;
    using System.Collections;
    using System.Collections.Generic;
    using System.Globalization;
    using System.IO;
    using System.Reflection;
    using System.Runtime.CompilerServices;
    using System.Text;

    /// <summary>A declaration or a value that does not fit the signature.</summary>
    class Mismatch : Exception {
        public Mismatch(string message) : base(message) {}
    }

    /// <summary>Reads JSON that the node has written. Numbers and Booleans stay text.</summary>
    class Parser {
        readonly string text;
        int at;

        public Parser(string text) {
            this.text = text;
        }

        public object Parse() {
            if (text[at] == ',' || text[at] == ':') at++;
            int begin = at++;
            switch (text[begin]) {
                case '[':
                    var items = new List<object>();
                    while (text[at] != ']') items.Add(Parse());
                    at++;
                    return items;
                case '{':
                    var entries = new Dictionary<object, object>();
                    while (text[at] != '}') entries[Parse()] = Parse();
                    at++;
                    return entries;
                case '"':
                    return ParseString();
                default:
                    while (text[at] != ',' && text[at] != ']' && text[at] != '}') at++;
                    return text[begin] == 'n' ? null : text.Substring(begin, at - begin);
            }
        }

        string ParseString() {
            var letters = new StringBuilder();
            for (char c; (c = text[at++]) != '"'; letters.Append(c)) {
                if (c != '\\') continue;
                int known = "bfnrt".IndexOf(c = text[at++]);
                if (known >= 0) {
                    c = "\b\f\n\r\t"[known];
                } else if (c == 'u') {
                    c = (char) Convert.ToInt32(text.Substring(at, 4), 16);
                    at += 4;
                }
            }
            return letters.ToString();
        }

        public static int Integer(object text) => int.Parse((string) text, CultureInfo.InvariantCulture);
    }

    /// <summary>The record of a case. Until its end, a comma follows each value.</summary>
    class Record {
        const int MaxItems = 2000000;
        readonly StringBuilder text = new StringBuilder("=[");
        int itemCount;

        public void CountItem() {
            if (++itemCount > MaxItems) throw new Mismatch("it has more than 2,000,000 items");
        }

        public void Open(char bracket) => text.Append(bracket);

        public void Close(char bracket) {
            if (text[text.Length - 1] == ',') text.Length--;
            text.Append(bracket).Append(',');
        }

        public void Key(object key) {
            Quote(Convert.ToString(key, CultureInfo.InvariantCulture));
            text.Append(':');
        }

        public void Scalar(object value) {
            if (value == null) {
                text.Append("null");
            } else if (value is string || value is char) {
                Quote(value.ToString());
            } else if (value is bool) {
                text.Append((bool) value ? "true" : "false");
            } else if (value is double || value is float) {
                double number = Convert.ToDouble(value);
                string digits = number.ToString("R", CultureInfo.InvariantCulture);
                if (double.IsNaN(number) || double.IsInfinity(number)) throw new Mismatch(digits);
                text.Append(digits);
            } else {
                text.Append(Convert.ToString(value, CultureInfo.InvariantCulture));
            }
            text.Append(',');
        }

        void Quote(string letters) {
            text.Append('"');
            for (int n = 0; n < letters.Length; n++) {
                char c = letters[n];
                if (char.IsSurrogatePair(letters, n)) text.Append(c).Append(letters[++n]);
                else if (c < ' ' || c == '"' || c == '\\' || char.IsSurrogate(c)) text.Append("\\u").Append(((int) c).ToString("x4"));
                else text.Append(c);
            }
            text.Append('"');
        }

        public string Finish() {
            Close(']');
            return text.ToString(0, text.Length - 1);
        }
    }

    /// <summary>A type of the signature.</summary>
    class Form {
        readonly string name;
        /// <summary>Type of the items, of a map's values, or of an optional value.</summary>
        readonly Form item;
        readonly Form key;
        readonly Table table;

        public Form(object description, List<Table> tables) {
            var parts = (IList) description;
            name = (string) parts[0];
            if (name == "node") table = tables[Parser.Integer(parts[1])];
            else if (parts.Count > 1) item = new Form(parts[1], tables);
            if (parts.Count > 2) key = new Form(parts[2], tables);
        }

        /// <summary>Returns whether the program can declare a parameter or a result with this type.</summary>
        public bool Fits(Type declared, bool isResult) {
            Type type = Nullable.GetUnderlyingType(declared) ?? declared;
            Type[] inner = type.GetGenericArguments();
            bool isInteger = type == typeof(int) || type == typeof(uint) || type == typeof(long);
            switch (name) {
                case "int": return isInteger;
                case "long": return type == typeof(long) || isResult && isInteger;
                case "double": return type == typeof(double) || isResult && (isInteger || type == typeof(float));
                case "bool": return type == typeof(bool);
                case "char": return type == typeof(char);
                case "string": return type == typeof(string);
                case "optional": return (isResult || type != declared || !type.IsValueType) && item.Fits(type, isResult);
                case "list":
                    if (type.IsArray) return type.GetArrayRank() == 1 && item.Fits(type.GetElementType(), isResult);
                    return inner.Length == 1 && item.Fits(inner[0], isResult) && Holds(type, isResult);
                case "map": return inner.Length == 2 && key.Fits(inner[0], isResult) && item.Fits(inner[1], isResult) && Holds(type, isResult);
                default: return table.Bind(type);
            }
        }

        bool Holds(Type type, bool isResult) => isResult ? typeof(IEnumerable).IsAssignableFrom(type) : type.IsAssignableFrom(Concrete(type));

        Type Concrete(Type type) => (key == null ? typeof(List<>) : typeof(Dictionary<,>)).MakeGenericType(type.GetGenericArguments());

        public object Read(object json, Type declared) {
            if (json == null) return null;
            Type type = Nullable.GetUnderlyingType(declared) ?? declared;
            switch (name) {
                case "node": return table.Node(json);
                case "optional": return item.Read(json, type);
                case "list":
                    var given = (IList) json;
                    Type itemType = type.GetElementType() ?? type.GetGenericArguments()[0];
                    IList items = type.IsArray ? Array.CreateInstance(itemType, given.Count) : (IList) Activator.CreateInstance(Concrete(type));
                    for (int n = 0; n < given.Count; n++) {
                        if (items.IsFixedSize) items[n] = item.Read(given[n], itemType);
                        else items.Add(item.Read(given[n], itemType));
                    }
                    return items;
                case "map":
                    Type[] inner = type.GetGenericArguments();
                    var entries = (IDictionary) Activator.CreateInstance(Concrete(type));
                    foreach (DictionaryEntry entry in (IDictionary) json) entries[key.Read(entry.Key, inner[0])] = item.Read(entry.Value, inner[1]);
                    return entries;
                default:
                    // Problems about bits declare a uint for the 32 bits of an int.
                    if (type == typeof(uint)) return unchecked((uint) Parser.Integer(json));
                    return Convert.ChangeType(json, type, CultureInfo.InvariantCulture);
            }
        }

        public void Write(object value, Record record) {
            if (name == "optional") {
                item.Write(value, record);
                return;
            }

            record.CountItem();
            if (table != null) {
                record.Scalar(table.Row(value));
            } else if (value != null && name == "list") {
                record.Open('[');
                foreach (object each in (IEnumerable) value) item.Write(each, record);
                record.Close(']');
            } else if (value != null && name == "map") {
                if (!(value is IDictionary)) throw new Mismatch("an object of the class " + value.GetType().Name);
                record.Open('{');
                foreach (DictionaryEntry entry in (IDictionary) value) {
                    record.Key(entry.Key);
                    item.Write(entry.Value, record);
                }
                record.Close('}');
            } else {
                record.Scalar(value is uint && name == "int" ? unchecked((int) (uint) value) : value);
            }
        }
    }

    class Identity : IEqualityComparer<object> {
        public new bool Equals(object one, object other) => one == other;

        public int GetHashCode(object node) => RuntimeHelpers.GetHashCode(node);
    }

    /// <summary>The nodes of one kind.</summary>
    class Table {
        readonly IList linkNames;
        readonly bool hasList;

        /// <summary>The program's class. It stays null if no method has such nodes.</summary>
        Type type;
        Type listType;
        FieldInfo val;
        FieldInfo[] links;

        // The nodes of the case, and their rows.
        object[] given;
        Dictionary<object, int> origins;
        // The nodes of the snapshot, and their rows.
        List<object> reached;
        Dictionary<object, int> rows;

        public Table(IDictionary description) {
            linkNames = (IList) description["links"];
            hasList = (string) description["has_list"] == "true";
        }

        /// <summary>Returns a field, or that of an automatic property.</summary>
        static FieldInfo Field(Type owner, object name) {
            const BindingFlags flags = Typed.OfObjects | BindingFlags.IgnoreCase;
            return owner.GetField((string) name, flags) ?? owner.GetField("<" + name + ">k__BackingField", flags);
        }

        /// <summary>Takes a class for these nodes, if it has their fields.</summary>
        public bool Bind(Type candidate) {
            if (type != null) return type == candidate;
            val = Field(candidate, "val");
            if (val == null || !val.FieldType.IsAssignableFrom(typeof(int))) return false;

            listType = typeof(List<>).MakeGenericType(candidate);
            links = new FieldInfo[linkNames.Count];
            for (int n = 0; n < links.Length; n++) {
                links[n] = Field(candidate, linkNames[n]);
                if (links[n] == null || !links[n].FieldType.IsAssignableFrom(hasList ? listType : candidate)) return false;
            }
            type = candidate;
            return true;
        }

        public object Node(object json) {
            int row = Parser.Integer(json);
            return row < 0 ? null : given[row];
        }

        IList Nodes(object json) {
            var nodes = (IList) Activator.CreateInstance(listType);
            foreach (object row in (IList) json) nodes.Add(Node(row));
            return nodes;
        }

        public void Read(IList json) {
            if (type == null) return;
            ConstructorInfo shortest = null;
            foreach (ConstructorInfo other in type.GetConstructors(Typed.OfObjects)) {
                if (shortest == null || other.GetParameters().Length < shortest.GetParameters().Length) shortest = other;
            }

            // A link can lead to a later row, so all nodes are made first.
            var zeros = new object[shortest.GetParameters().Length];
            given = new object[json.Count];
            origins = new Dictionary<object, int>(new Identity());
            for (int row = 0; row < given.Length; row++) {
                given[row] = shortest.Invoke(zeros);
                origins[given[row]] = row;
            }

            for (int row = 0; row < given.Length; row++) {
                var fields = (IList) json[row];
                val.SetValue(given[row], Parser.Integer(fields[0]));
                for (int n = 0; n < links.Length; n++) links[n].SetValue(given[row], hasList ? Nodes(fields[n + 1]) : Node(fields[n + 1]));
            }
        }

        public void BeginSnapshot() {
            reached = new List<object>();
            rows = new Dictionary<object, int>(new Identity());
        }

        public int Row(object node) {
            if (node == null) return -1;
            if (!rows.TryGetValue(node, out int row)) {
                rows[node] = row = reached.Count;
                reached.Add(node);
            }
            return row;
        }

        public void Write(Record record) {
            record.Open('[');
            for (int row = 0; row < reached.Count; row++) {
                object node = reached[row];
                record.CountItem();
                record.Open('[');
                record.Scalar(origins.TryGetValue(node, out int origin) ? origin : -1);
                record.Scalar(val.GetValue(node));
                foreach (FieldInfo link in links) {
                    if (hasList) WriteNodes((IEnumerable) link.GetValue(node), record);
                    else record.Scalar(Row(link.GetValue(node)));
                }
                record.Close(']');
            }
            record.Close(']');
        }

        void WriteNodes(IEnumerable nodes, Record record) {
            record.Open('[');
            foreach (object node in nodes ?? new object[0]) {
                record.CountItem();
                record.Scalar(Row(node));
            }
            record.Close(']');
        }
    }

    /// <summary>A method or the constructor.</summary>
    class Member {
        public readonly string Name;
        public readonly string Declaration;
        public MethodBase Target;

        readonly List<Table> tables;
        /// <summary>One for each argument of a case, or null if that is not passed.</summary>
        readonly List<Form> arguments = new List<Form>();
        readonly List<Form> parameters = new List<Form>();
        readonly Form returns;

        /// <summary>The argument that is written after the call. It need not be passed.</summary>
        readonly Form observed;
        readonly int observedIndex = -1;
        object observedValue;

        public Member(IDictionary description, List<Table> tables) {
            this.tables = tables;
            Name = (string) description["name"];
            Declaration = (string) description["declaration"];
            foreach (object type in (IList) description["arguments"]) {
                Form form = type == null ? null : new Form(type, tables);
                arguments.Add(form);
                if (form != null) parameters.Add(form);
            }
            if (description["returns"] != null) returns = new Form(description["returns"], tables);
            if (description["observed"] != null) {
                observed = new Form(description["observed"], tables);
                observedIndex = Parser.Integer(description["observed_index"]);
            }
        }

        bool Fits(MethodBase candidate) {
            ParameterInfo[] declared = candidate.GetParameters();
            if (declared.Length < parameters.Count || candidate.ContainsGenericParameters) return false;
            for (int n = 0; n < declared.Length; n++) {
                if (!(n < parameters.Count ? parameters[n].Fits(declared[n].ParameterType, false) : declared[n].IsOptional)) return false;
            }
            return returns == null || returns.Fits(((MethodInfo) candidate).ReturnType, true);
        }

        /// <summary>Prefers the method that the problem means to a helper with a similar name or similar types.</summary>
        int Rank(MethodBase candidate) {
            bool hasExactName = Declaration.Contains(" " + candidate.Name + "(") && candidate.DeclaringType != typeof(object);
            int rank = (hasExactName ? 2000 : 0) + (candidate.IsPublic ? 1000 : 0);
            foreach (ParameterInfo parameter in candidate.GetParameters()) {
                Type type = parameter.ParameterType;
                if (parameter.IsOptional || type == typeof(long) || type == typeof(uint)) rank--;
            }
            return rank;
        }

        public void Bind(MethodBase[] candidates) {
            string fault = "the program has no method " + Name;
            Target = null;
            foreach (MethodBase candidate in candidates) {
                bool hasName = candidate.Name.Replace("_", "").Equals(Name.Replace("_", ""), StringComparison.OrdinalIgnoreCase);
                if (!hasName && !candidate.IsConstructor) continue;
                fault = Name + " has other types than the signature";
                if (Fits(candidate) && (Target == null || Rank(candidate) > Rank(Target))) Target = candidate;
            }
            if (Target == null) throw new Mismatch(fault + "; expected: " + Declaration);
        }

        public object[] ReadArguments(IList json, int first) {
            ParameterInfo[] declared = Target.GetParameters();
            var values = new object[declared.Length];
            int count = 0;
            for (int n = 0; n < arguments.Count; n++) {
                if (arguments[n] != null) {
                    values[count] = arguments[n].Read(json[first + n], declared[count].ParameterType);
                    if (n == observedIndex) observedValue = values[count];
                    count++;
                } else if (n == observedIndex) {
                    observedValue = observed.Read(json[first + n], typeof(object));
                }
            }
            while (count < values.Length) values[count++] = Type.Missing;
            return values;
        }

        /// <summary>Calls the method, and writes its snapshot.</summary>
        public void Call(object owner, IList json, int first, Record record) {
            object[] values = ReadArguments(json, first);
            object result = Target.Invoke(owner, values);
            foreach (Table table in tables) table.BeginSnapshot();

            record.Open('[');
            if (returns == null) record.Scalar(null);
            else returns.Write(result, record);
            if (observed != null) observed.Write(observedValue, record);
            foreach (Table table in tables) table.Write(record);
            record.Close(']');
        }
    }

    class Typed {
        public const BindingFlags OfObjects = BindingFlags.Public | BindingFlags.NonPublic | BindingFlags.Instance;

        readonly string shape;
        readonly IList classNames;
        readonly List<Table> tables = new List<Table>();
        readonly Member constructor;
        readonly List<Member> methods = new List<Member>();
        bool isBound;

        Typed(IDictionary description) {
            shape = (string) description["shape"];
            classNames = (IList) description["classes"];
            foreach (IDictionary table in (IList) description["tables"]) tables.Add(new Table(table));
            constructor = new Member((IDictionary) description["constructor"], tables);
            foreach (IDictionary method in (IList) description["methods"]) methods.Add(new Member(method, tables));
        }

        /// <summary>Finds the first of the classes that has all members, in any namespace.</summary>
        void Bind() {
            Mismatch first = null;
            foreach (string name in classNames) {
                foreach (Type owner in typeof(Typed).Assembly.GetTypes()) {
                    if (owner.Name != name || owner.Namespace == typeof(Typed).Namespace) continue;
                    try {
                        BindMembers(owner);
                        return;
                    } catch (Mismatch mismatch) {
                        first = first ?? mismatch;
                    }
                }
            }
            throw first ?? new Mismatch("the program has no class " + constructor.Name + "; expected in it: " + methods[0].Declaration);
        }

        void BindMembers(Type owner) {
            bool needsObject = shape == "class";
            foreach (Member method in methods) {
                method.Bind(owner.GetMethods(OfObjects | BindingFlags.Static));
                needsObject |= !method.Target.IsStatic;
            }
            if (needsObject) constructor.Bind(owner.GetConstructors(OfObjects));
            isBound = true;
        }

        string MakeCalls(IList json) {
            for (int n = 0; n < tables.Count; n++) tables[n].Read((IList) json[n]);
            object owner = ((ConstructorInfo) constructor.Target)?.Invoke(constructor.ReadArguments(json, tables.Count));

            var record = new Record();
            if (shape == "function") {
                methods[0].Call(owner, json, tables.Count, record);
            } else if (shape == "round_trip") {
                object encoded = methods[0].Target.Invoke(owner, methods[0].ReadArguments(json, tables.Count));
                if (encoded == null) throw new Mismatch(methods[0].Name + " has returned no string");
                methods[1].Call(owner, new[] {encoded}, 0, record);
            } else {
                foreach (IList call in (IList) json[json.Count - 1]) methods[Parser.Integer(call[0])].Call(owner, call, 1, record);
            }
            return record.Finish();
        }

        string RunCase(string text) {
            try {
                if (!isBound) Bind();
                return MakeCalls((IList) new Parser(text).Parse());
            } catch (Mismatch mismatch) {
                return (isBound ? "!" : "?") + mismatch.Message;
            }
        }

        /// <summary>Prints an exception without the frames through which the program was called, and returns its record.</summary>
        static string Report(Exception error) {
            while ((error is TargetInvocationException || error is TypeInitializationException) && error.InnerException != null) {
                error = error.InnerException;
            }
            Console.Error.Write("Unhandled exception. ");
            foreach (string line in error.ToString().Split('\n')) {
                bool isCaller = line.Contains("__quorun__") || line.Contains(" System.Reflection.") || line.Contains(" InvokeStub_")
                    || line.Contains(" System.RuntimeMethodHandle.");
                if (!isCaller || !line.Contains("  at ")) Console.Error.WriteLine(line);
            }

            string summary = (error.GetType() + ": " + error.Message).Replace('\n', ' ').Replace('\r', ' ');
            return "^" + summary.Substring(0, Math.Min(summary.Length, 1024));
        }

        static void Main(string[] args) {
            // By default, the second call of a method compiles a stub, into which the method is inlined without its frame.
            AppContext.SetSwitch("Switch.System.Reflection.ForceInterpretedInvoke", true);
            var harness = new Typed((IDictionary) new Parser(args[0]).Parse());
            string[] cases = new StreamReader(Console.OpenStandardInput()).ReadToEnd().Split('\0');
            var records = new StreamWriter(File.Create("__quorun__/records"), new UTF8Encoding(false)) {AutoFlush = true};

            try {
                foreach (string text in cases) {
                    records.WriteLine(harness.RunCase(text));
                    foreach (TextWriter stream in new[] {Console.Out, Console.Error}) {
                        if (cases.Length > 1) stream.Write("\0\u001e");
                        stream.Flush();
                    }
                }
            } catch (Exception error) {
                records.WriteLine(Report(error));
                Environment.Exit(1);
            }
            Environment.Exit(0);
        }
    }
}
