package __quorun__.typed;

import __quorun__.Harness;
import java.lang.reflect.*;
import java.util.*;

/**
 * Makes the calls of a signature in Java and Kotlin. In the crate `languages`, `signature` describes the cases and records, and
 * `families::reflection` the first argument.
 */
public class Typed extends Harness {
    static final int MAX_ITEMS = 2_000_000;

    /** A type of the signature. */
    class Form {
        final String name;
        /** Type of the items, of a map's values, or of an optional value. */
        Form item;
        Form key;
        Table table;

        Form(Object description) {
            List<?> parts = (List<?>) description;
            name = (String) parts.get(0);
            if (name.equals("node")) table = tables.get(((Number) parts.get(1)).intValue());
            else if (parts.size() > 1) item = new Form(parts.get(1));
            if (parts.size() > 2) key = new Form(parts.get(2));
        }

        /** Returns whether the program can declare a parameter or a result with this type. */
        boolean fits(Type type, boolean isResult) {
            Class<?> raw = classOf(type);
            if (raw == Object.class && table == null) return item == null || item.fits(raw, isResult);

            boolean isInt = raw == int.class || raw == Integer.class;
            boolean isLong = raw == long.class || raw == Long.class;
            return switch (name) {
                case "int" -> isInt || isLong;
                case "long" -> isLong || isResult && isInt;
                case "double" -> raw == double.class || raw == Double.class || isResult && (isInt || isLong || raw == float.class);
                case "bool" -> raw == boolean.class || raw == Boolean.class;
                case "char" -> raw == char.class || raw == Character.class;
                case "string" -> raw.isAssignableFrom(String.class);
                case "optional" -> (isResult || !raw.isPrimitive()) && item.fits(type, isResult);
                case "list" -> (raw.isArray() || raw.isAssignableFrom(ArrayList.class) || isResult && Collection.class.isAssignableFrom(raw))
                        && item.fits(itemType(type), isResult);
                case "map" -> Map.class.isAssignableFrom(raw) && (isResult || raw.isAssignableFrom(LinkedHashMap.class))
                        && key.fits(parameter(type, 0), isResult) && item.fits(parameter(type, 1), isResult);
                default -> table.bind(raw);
            };
        }

        Object read(Type type) {
            if (table != null) return table.readNode();
            if (peek() == 'n') return parse();

            switch (name) {
                case "optional":
                    return item.read(type);
                case "list":
                    Type itemType = itemType(type);
                    List<Object> items = new ArrayList<>();
                    for (open(); hasItem(); ) items.add(item.read(itemType));
                    if (!classOf(type).isArray()) return items;

                    Object array = Array.newInstance(classOf(itemType), items.size());
                    for (int n = 0; n < items.size(); n++) Array.set(array, n, items.get(n));
                    return array;
                case "map":
                    Map<Object, Object> entries = new LinkedHashMap<>();
                    for (open(); hasItem(); ) entries.put(key.read(parameter(type, 0)), item.read(parameter(type, 1)));
                    return entries;
                case "int":
                    return classOf(type) == Long.class ? (Object) Long.valueOf(word()) : (Object) Integer.valueOf(word());
                case "long":
                    return Long.valueOf(word());
                case "double":
                    return Double.valueOf(word());
                case "char":
                    return word().charAt(0);
                default:
                    return parse();
            }
        }

        void write(Object value) throws Mismatch {
            countItem();
            if (table != null) {
                table.writeNode(value);
            } else if (value != null && name.equals("optional")) {
                itemCount--;
                item.write(value);
            } else if (name.equals("list") && value instanceof Iterable<?> items) {
                out.append('[');
                for (Object each : items) item.write(each);
                close(']');
            } else if (name.equals("list") && value != null && value.getClass().isArray()) {
                out.append('[');
                for (int n = 0, length = Array.getLength(value); n < length; n++) item.write(Array.get(value, n));
                close(']');
            } else if (key != null && value instanceof Map<?, ?> entries) {
                out.append('{');
                for (Map.Entry<?, ?> entry : entries.entrySet()) {
                    if (entry.getKey() == null) throw new Mismatch("a map has the key null");
                    encode(entry.getKey().toString(), out, 0);
                    out.append(':');
                    item.write(entry.getValue());
                }
                close('}');
            } else {
                encode(value, out, 0);
                out.append(',');
            }
        }
    }

    /** The nodes of one kind. */
    class Table {
        final List<?> linkNames;
        final boolean hasList;

        /** The program's class. It stays null if no method has such nodes. */
        Class<?> type;
        Constructor<?> constructor;
        Field val;
        Field[] links;

        /** The nodes of the case, and their rows. */
        List<Object> given;
        Map<Object, Integer> origins;
        /** The nodes of the snapshot, and their rows. */
        List<Object> reached;
        Map<Object, Integer> rows;

        Table(Map<?, ?> description) {
            linkNames = (List<?>) description.get("links");
            hasList = (Boolean) description.get("has_list");
        }

        /** Takes a class for these nodes, if it has their fields. */
        boolean bind(Class<?> candidate) {
            if (type != null) return type == candidate;
            try {
                val = candidate.getDeclaredField("val");
                if (val.getType() != int.class && !val.getType().isAssignableFrom(Integer.class) && val.getType() != long.class) return false;
                links = new Field[linkNames.size()];
                for (int n = 0; n < links.length; n++) {
                    links[n] = candidate.getDeclaredField((String) linkNames.get(n));
                    if (!links[n].getType().isAssignableFrom(hasList ? ArrayList.class : candidate)) return false;
                }
            } catch (NoSuchFieldException missing) {
                return false;
            }

            val.setAccessible(true);
            AccessibleObject.setAccessible(links, true);
            constructor = shortestConstructor(candidate);
            type = candidate;
            return true;
        }

        /** Reads the index of a row, and returns its node. */
        Object readNode() {
            int row = Integer.parseInt(word());
            return row < 0 ? null : given.get(row);
        }

        void read() throws ReflectiveOperationException {
            given = new ArrayList<>();
            origins = new IdentityHashMap<>();
            if (type == null) {
                parse();
                return;
            }

            // A link can lead to a later row, so all nodes are made first.
            Object[] zeros = zeros(constructor);
            if (type.isMemberClass() && !Modifier.isStatic(type.getModifiers())) {
                Constructor<?> outer = shortestConstructor(type.getEnclosingClass());
                zeros[0] = outer.newInstance(zeros(outer));
            }
            int begin = at;
            for (open(); hasItem(); at = text.indexOf(']', at) + (hasList ? 2 : 1)) {
                Object node = constructor.newInstance(zeros);
                origins.put(node, given.size());
                given.add(node);
            }

            at = begin;
            open();
            for (int row = 0; hasItem(); row++) {
                Object node = given.get(row);
                open();
                val.set(node, Integer.valueOf(word()));
                for (int n = 0; hasItem(); n++) links[n].set(node, hasList ? readNodes() : readNode());
            }
        }

        List<Object> readNodes() {
            List<Object> nodes = new ArrayList<>();
            for (open(); hasItem(); ) nodes.add(readNode());
            return nodes;
        }

        void writeNode(Object node) throws Mismatch {
            if (node == null) {
                out.append("-1,");
                return;
            }
            if (!type.isInstance(node)) throw new Mismatch("a " + node.getClass().getName() + " is in the place of a " + type.getSimpleName());

            Integer row = rows.get(node);
            if (row == null) {
                rows.put(node, row = reached.size());
                reached.add(node);
            }
            out.append(row.intValue()).append(',');
        }

        void write() throws Mismatch, IllegalAccessException {
            out.append('[');
            for (int row = 0; row < reached.size(); row++) {
                countItem();
                Object node = reached.get(row);
                out.append('[').append(origins.getOrDefault(node, -1).intValue()).append(',');
                encode(val.get(node), out, 0);
                out.append(',');
                for (Field link : links) {
                    if (hasList) writeNodes((Iterable<?>) link.get(node));
                    else writeNode(link.get(node));
                }
                close(']');
            }
            close(']');
        }

        void writeNodes(Iterable<?> nodes) throws Mismatch {
            out.append('[');
            for (Object node : nodes == null ? List.of() : nodes) {
                countItem();
                writeNode(node);
            }
            close(']');
        }
    }

    /** A method or the constructor. */
    class Member {
        final String name;
        final String declaration;
        /** One for each argument of a case, or null if that is not passed. */
        final List<Form> arguments = new ArrayList<>();
        final List<Form> parameters = new ArrayList<>();
        final Form returns;

        /** The argument that is written after the call. It need not be passed. */
        Form observed;
        int observedIndex = -1;
        Object observedValue;

        Executable target;
        Type[] types;

        Member(Map<?, ?> description) {
            name = (String) description.get("name");
            declaration = (String) description.get("declaration");
            for (Object type : (List<?>) description.get("arguments")) {
                Form form = type == null ? null : new Form(type);
                arguments.add(form);
                if (form != null) parameters.add(form);
            }
            returns = description.get("returns") == null ? null : new Form(description.get("returns"));
            if (description.get("observed_index") instanceof Number index) {
                observed = new Form(description.get("observed"));
                observedIndex = index.intValue();
            }
        }

        boolean fits(Executable candidate) {
            Type[] declared = candidate.getGenericParameterTypes();
            if (candidate.isSynthetic() || declared.length != parameters.size()) return false;
            for (int n = 0; n < declared.length; n++) {
                if (!parameters.get(n).fits(declared[n], false)) return false;
            }
            return returns == null || returns.fits(((Method) candidate).getGenericReturnType(), true);
        }

        /** Prefers the method that the problem means to a helper with a similar name or similar types. */
        int rank(Executable candidate) {
            int rank = (candidate.getName().equals(name) ? 2000 : 0) + (Modifier.isPublic(candidate.getModifiers()) ? 1000 : 0);
            for (Class<?> type : candidate.getParameterTypes()) {
                if (declaration.contains(type.getSimpleName())) rank += type == long.class ? 1 : 2;
            }
            return rank;
        }

        void bind(List<Executable> candidates) throws Mismatch {
            target = null;
            for (Executable candidate : candidates) {
                if (fits(candidate) && (target == null || rank(candidate) > rank(target))) target = candidate;
            }
            if (target == null) {
                String fault = candidates.isEmpty() ? "the program has no method " + name : name + " has other types than the signature";
                throw new Mismatch(fault + "; expected: " + declaration);
            }
            target.setAccessible(true);
            types = target.getGenericParameterTypes();
        }

        Object[] readArguments() {
            Object[] values = new Object[types.length];
            int count = 0;
            for (int n = 0; n < arguments.size(); n++) {
                if (arguments.get(n) != null) {
                    values[count] = arguments.get(n).read(types[count]);
                    if (n == observedIndex) observedValue = values[count];
                    count++;
                } else if (n == observedIndex) {
                    observedValue = observed.read(Object.class);
                } else {
                    parse();
                }
            }
            return values;
        }

        /** Calls the method, and writes its snapshot. */
        void call(Object object, Object[] values) throws Mismatch, ReflectiveOperationException {
            Object result = ((Method) target).invoke(object, values);
            for (Table table : tables) {
                table.reached = new ArrayList<>();
                table.rows = new IdentityHashMap<>();
            }

            out.append('[');
            if (returns == null) out.append("null,");
            else returns.write(result);
            if (observed != null) observed.write(observedValue);
            for (Table table : tables) table.write();
            close(']');
        }
    }

    final Map<?, ?> description;
    final String shape;
    final List<?> classNames;
    final List<Table> tables = new ArrayList<>();
    final Member constructor;
    final List<Member> methods = new ArrayList<>();
    boolean isBound;

    /** The record so far. A comma follows each value. */
    StringBuilder out;
    int itemCount;

    Typed(Map<?, ?> description) {
        this.description = description;
        shape = (String) description.get("shape");
        classNames = (List<?>) description.get("classes");
        for (Object table : (List<?>) description.get("tables")) tables.add(new Table((Map<?, ?>) table));
        constructor = new Member((Map<?, ?>) description.get("constructor"));
        for (Object method : (List<?>) description.get("methods")) methods.add(new Member((Map<?, ?>) method));
    }

    @Override
    protected Harness unbound() {
        return new Typed(description);
    }

    /** Enters a list or a map. */
    static void open() {
        peek();
        at++;
    }

    /** Returns whether an item follows, and otherwise leaves the list or map. */
    static boolean hasItem() {
        char next = peek();
        if (next != ']' && next != '}') return true;
        at++;
        return false;
    }

    /** Reads a string, or the text of a number. */
    static String word() {
        if (peek() == '"') return (String) parse();
        int begin = at;
        skipWord();
        return text.substring(begin, at);
    }

    void close(char bracket) {
        if (out.charAt(out.length() - 1) == ',') out.setLength(out.length() - 1);
        out.append(bracket).append(',');
    }

    void countItem() throws Mismatch {
        if (++itemCount > MAX_ITEMS) throw new Mismatch("it has more than 2,000,000 items");
    }

    static Type itemType(Type type) {
        if (type instanceof WildcardType wildcard) return itemType(wildcard.getUpperBounds()[0]);
        if (type instanceof GenericArrayType array) return array.getGenericComponentType();
        return classOf(type).isArray() ? classOf(type).componentType() : parameter(type, 0);
    }

    static List<Executable> methodsNamed(String name, Class<?> owner) {
        List<Executable> found = new ArrayList<>();
        for (; owner != null; owner = owner.getSuperclass()) {
            for (Method method : owner.getDeclaredMethods()) {
                boolean hasName = method.getName().replace("_", "").equalsIgnoreCase(name.replace("_", ""));
                if (hasName && method.trySetAccessible()) found.add(method);
            }
        }
        return found;
    }

    /** Finds the first of the classes that has all members. */
    void bind() throws Mismatch {
        Mismatch first = null;
        for (Object name : classNames) {
            try {
                Class<?> owner = programClass((String) name);
                boolean needsObject = shape.equals("class");
                for (Member method : methods) {
                    method.bind(methodsNamed(method.name, owner));
                    needsObject |= !Modifier.isStatic(method.target.getModifiers());
                }
                if (needsObject) constructor.bind(Arrays.asList(owner.getDeclaredConstructors()));
                isBound = true;
                return;
            } catch (Mismatch mismatch) {
                if (first == null) first = mismatch;
            } catch (ClassNotFoundException missing) {
                // The next may exist.
            }
        }
        if (first != null) throw first;
        throw new Mismatch("the program has no class " + constructor.name + "; expected in it: " + methods.get(0).declaration);
    }

    void makeCalls() throws Mismatch, ReflectiveOperationException {
        open();
        for (Table table : tables) table.read();
        Object object = constructor.target == null ? null : ((Constructor<?>) constructor.target).newInstance(constructor.readArguments());

        Member first = methods.get(0);
        switch (shape) {
            case "function" -> first.call(object, first.readArguments());
            case "round_trip" -> {
                Object encoded = ((Method) first.target).invoke(object, first.readArguments());
                if (!(encoded instanceof String)) throw new Mismatch(first.name + " has returned no string");
                methods.get(1).call(object, new Object[] {encoded});
            }
            default -> {
                for (open(); hasItem(); at++) {
                    open();
                    Member method = methods.get(Integer.parseInt(word()));
                    method.call(object, method.readArguments());
                }
            }
        }
    }

    @Override
    protected String runCase() throws ReflectiveOperationException {
        out = new StringBuilder("=[");
        itemCount = 0;
        try {
            if (!isBound) bind();
            makeCalls();
        } catch (Mismatch mismatch) {
            return (isBound ? "!" : "?") + mismatch.getMessage();
        }
        close(']');
        return out.substring(0, out.length() - 1);
    }

    public static void main(String[] args) throws Throwable {
        text = args[0];
        new Typed((Map<?, ?>) parse()).run();
    }
}
