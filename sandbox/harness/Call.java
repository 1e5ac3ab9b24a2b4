package __quorun__;

import java.io.*;
import java.lang.reflect.*;
import java.math.*;
import java.util.*;

/** Calls a method of a Java program without a signature: its own types decide the conversions. */
public class Call extends Harness {
    static Object number(BigDecimal number, Class<?> wanted) {
        if (wanted == int.class || wanted == Integer.class) return number.intValueExact();
        if (wanted == long.class || wanted == Long.class) return number.longValueExact();
        if (wanted == short.class || wanted == Short.class) return number.shortValueExact();
        if (wanted == byte.class || wanted == Byte.class) return number.byteValueExact();
        if (wanted == double.class || wanted == Double.class) return number.doubleValue();
        if (wanted == float.class || wanted == Float.class) return number.floatValue();
        if (wanted == BigInteger.class) return number.toBigIntegerExact();
        if (wanted == BigDecimal.class) return number;
        if (!wanted.isAssignableFrom(Number.class)) throw new ArithmeticException();
        int bits = number.unscaledValue().bitLength();
        return number(number, number.scale() != 0 ? double.class : bits < 32 ? int.class : bits < 64 ? long.class : BigInteger.class);
    }

    /** Returns the value and the links of a ListNode or TreeNode, or null for another class. */
    static Field[] nodeFields(Class<?> type) {
        String name = type.getSimpleName();
        if (!name.equals("ListNode") && !name.equals("TreeNode")) return null;
        String[] names = (name.equals("ListNode") ? "val next" : "val left right").split(" ");
        Field[] fields = new Field[names.length];
        try {
            for (int n = 0; n < names.length; n++) (fields[n] = type.getDeclaredField(names[n])).setAccessible(true);
        } catch (NoSuchFieldException other) {
            return null;
        }
        return fields;
    }

    /** Builds a list from its values, or a tree from its levels, in which null is a missing child. */
    static Object linked(List<?> values, Class<?> type, Field[] fields) throws Mismatch {
        Constructor<?> shortest = shortestConstructor(type);
        Object[] nodes = new Object[values.size()];
        try {
            for (int n = 0; n < nodes.length; n++) {
                if (values.get(n) != null) fields[0].set(nodes[n] = shortest.newInstance(zeros(shortest)), convert(values.get(n), fields[0].getType()));
            }
            int child = 1;
            for (Object node : nodes) {
                for (int link = 1; node != null && link < fields.length && child < nodes.length; link++) fields[link].set(node, nodes[child++]);
            }
        } catch (ReflectiveOperationException error) {
            throw new Mismatch("a " + type.getSimpleName() + " cannot be made; an inner class must be static");
        }
        return nodes.length > 0 ? nodes[0] : null;
    }

    /** Does the reverse of `linked`. */
    static List<Object> unlinked(Object root, Field[] fields) throws Mismatch, IllegalAccessException {
        List<Object> items = new ArrayList<>(Collections.singleton(root));
        for (int n = 0; n < items.size(); n++) {
            Object node = items.get(n);
            if (node == null) continue;
            if (n > 2_000_000) throw new Mismatch("its nodes form a cycle, or are too many");
            for (int link = 1; link < fields.length; link++) items.add(fields[link].get(node));
            items.set(n, fields[0].get(node));
        }
        while (!items.isEmpty() && items.get(items.size() - 1) == null) items.remove(items.size() - 1);
        return items;
    }

    /** Replaces the nodes in a result of this type by lists. */
    static Object withoutNodes(Object value, Type type) throws Mismatch, IllegalAccessException {
        Field[] fields = nodeFields(classOf(type));
        if (fields != null) return unlinked(value, fields);
        if (value instanceof Object[] array && !type.equals(Object.class)) return withoutNodes(Arrays.asList(array), type);
        if (!(value instanceof Collection<?> items)) return value;
        List<Object> made = new ArrayList<>();
        for (Object item : items) made.add(withoutNodes(item, classOf(type).isArray() ? classOf(type).componentType() : parameter(type, 0)));
        return made;
    }

    static Object convert(Object value, Type type) throws Mismatch {
        Class<?> wanted = classOf(type);
        if (value instanceof List<?> items && nodeFields(wanted) != null) return linked(items, wanted, nodeFields(wanted));
        if (wanted == Optional.class) return Optional.ofNullable(convert(value, parameter(type, 0)));
        try {
            if (value instanceof BigDecimal number) return number(number, wanted);
            if (value instanceof List<?> items && wanted.isArray()) {
                Type inner = type instanceof GenericArrayType array ? array.getGenericComponentType() : wanted.componentType();
                Object array = Array.newInstance(wanted.componentType(), items.size());
                for (int n = 0; n < items.size(); n++) Array.set(array, n, convert(items.get(n), inner));
                return array;
            }
            if (value instanceof List<?> items) {
                Collection<Object> made = new ArrayList<>();
                if (!wanted.isInstance(made)) made = wanted.isAssignableFrom(LinkedList.class) ? new LinkedList<>() : new LinkedHashSet<>();
                for (Object item : items) made.add(convert(item, parameter(type, 0)));
                if (wanted.isInstance(made)) return made;
            }
            if (value instanceof Map<?, ?> entries && (wanted.isInstance(value) || wanted.isAssignableFrom(TreeMap.class))) {
                Map<Object, Object> made = wanted.isInstance(value) ? new LinkedHashMap<>() : new TreeMap<>();
                Class<?> keys = classOf(parameter(type, 0));
                for (Map.Entry<?, ?> entry : entries.entrySet()) {
                    Object key = Number.class.isAssignableFrom(keys) ? new BigDecimal((String) entry.getKey()) : entry.getKey();
                    made.put(convert(key, keys), convert(entry.getValue(), parameter(type, 1)));
                }
                return made;
            }
            if (value instanceof String string && string.length() == 1 && (wanted == char.class || wanted == Character.class)) return string.charAt(0);
            if (value == null ? !wanted.isPrimitive() : wanted.isInstance(value) || value instanceof Boolean && wanted == boolean.class) return value;
        } catch (ArithmeticException | NumberFormatException outOfRange) {
            // It is reported like any other mismatch.
        }
        throw new Mismatch("an argument does not fit the type " + type.getTypeName());
    }

    /** Adds the top-level classes below a directory, with Solution first. */
    static void findClasses(File directory, String prefix, List<Class<?>> found) throws ClassNotFoundException {
        for (File file : new TreeSet<>(Arrays.asList(directory.listFiles()))) {
            String name = prefix.concat(file.getName());
            if (file.isDirectory() && !name.equals("__quorun__")) findClasses(file, name.concat("."), found);
            if (name.endsWith(".class") && !name.contains("$")) {
                found.add(file.getName().equals("Solution.class") ? 0 : found.size(), programClass(name.substring(0, name.length() - 6)));
            }
        }
    }

    /** Returns the methods with these names. Of those with one name, the public ones come first. */
    static List<Method> findMethods(String[] names) throws ClassNotFoundException {
        List<Class<?>> classes = new ArrayList<>();
        findClasses(new File("."), "", classes);
        List<Method> found = new ArrayList<>();
        for (String name : names) {
            int begin = found.size();
            for (Class<?> owner : classes) {
                for (Method method : owner.getDeclaredMethods()) {
                    if (name.equals(method.getName()) || name.equals(String.join(".", owner.getSimpleName(), method.getName()))) {
                        found.add(Modifier.isPublic(method.getModifiers()) ? begin++ : found.size(), method);
                    }
                }
            }
        }
        return found;
    }

    /** Calls the first method that takes the arguments, and returns the record. */
    static String call(List<Method> methods, List<?> given) throws ReflectiveOperationException {
        String mismatch = null;
        for (Method method : methods) {
            Type[] types = method.getGenericParameterTypes();
            Object[] arguments = new Object[types.length];
            Object owner = null;
            try {
                if (types.length != given.size()) throw new Mismatch("it takes " + types.length + " arguments, and the test has " + given.size());
                for (int n = 0; n < types.length; n++) arguments[n] = convert(given.get(n), types[n]);
                if (!Modifier.isStatic(method.getModifiers())) {
                    Constructor<?> constructor = method.getDeclaringClass().getDeclaredConstructor();
                    constructor.setAccessible(true);
                    owner = constructor.newInstance();
                }
            } catch (Mismatch | NoSuchMethodException error) {
                if (mismatch == null) mismatch = error instanceof Mismatch ? error.getMessage() : "its class has no constructor without arguments";
                continue;
            }
            method.setAccessible(true);
            StringBuilder record = new StringBuilder("=");
            try {
                Object value = method.invoke(owner, arguments);
                Type type = method.getGenericReturnType();
                encode(type.getTypeName().contains("Node") ? withoutNodes(value, type) : value, record, 0);
                return record.toString();
            } catch (Mismatch error) {
                return "!" + error.getMessage();
            }
        }
        return "?" + mismatch;
    }

    final String[] names;
    List<Method> methods;

    Call(String[] names) {
        this.names = names;
    }

    @Override
    protected Harness unbound() {
        return new Call(names);
    }

    @Override
    protected String runCase() throws ReflectiveOperationException {
        if (methods == null) methods = findMethods(names);
        return methods.isEmpty() ? "?the program has no function " + names[0] : call(methods, (List<?>) parse());
    }

    public static void main(String[] args) throws Throwable {
        new Call(args[0].split(",")).run();
    }
}
