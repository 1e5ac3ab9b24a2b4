package __quorun__;

import java.io.*;
import java.lang.reflect.*;
import java.math.*;
import java.util.*;

/**
 * What the harnesses with and without a signature share. `judging::calls` in the executor describes the protocol.
 *
 * <p>A successful call uses no lambda and no + of strings, because the first of each slows the start of the JVM.
 */
public abstract class Harness {
    /** A value that does not fit its type. */
    protected static class Mismatch extends Exception {
        public Mismatch(String message) {
            super(message);
        }
    }

    private static final long TICK_MICROS = 10_000;

    /** JSON that the node has validated, and the position of the parser. */
    protected static String text;
    protected static int at;

    /** Skips separators, and returns the next character. */
    protected static char peek() {
        char next;
        while ((next = text.charAt(at)) <= ' ' || next == ',' || next == ':') at++;
        return next;
    }

    /** Skips the rest of a number, a Boolean or null. */
    protected static void skipWord() {
        for (char c; (c = text.charAt(at)) > ' ' && c != ',' && c != ']' && c != '}'; ) at++;
    }

    protected static Object parse() {
        char first = peek();
        int begin = at++;
        if (first == '[') {
            List<Object> items = new ArrayList<>();
            while (peek() != ']') items.add(parse());
            at++;
            return items;
        }
        if (first == '{') {
            Map<Object, Object> entries = new LinkedHashMap<>();
            while (peek() != '}') entries.put(parse(), parse());
            at++;
            return entries;
        }
        if (first == '"') {
            StringBuilder string = new StringBuilder();
            for (char c; (c = text.charAt(at++)) != '"'; string.append(c)) {
                if (c != '\\') continue;
                int known = "bfnrt".indexOf(c = text.charAt(at++));
                if (known >= 0) c = "\b\f\n\r\t".charAt(known);
                else if (c == 'u') c = (char) Integer.parseInt(text.substring(at, at += 4), 16);
            }
            return string.toString();
        }
        skipWord();
        if (first == 'n') return null;
        if (first == 't' || first == 'f') return first == 't';
        return new BigDecimal(text.substring(begin, at));
    }

    protected static Class<?> classOf(Type type) {
        if (type instanceof ParameterizedType generic) return classOf(generic.getRawType());
        if (type instanceof GenericArrayType array) return classOf(array.getGenericComponentType()).arrayType();
        if (type instanceof WildcardType wildcard) return classOf(wildcard.getUpperBounds()[0]);
        return type instanceof Class<?> plain ? plain : Object.class;
    }

    protected static Type parameter(Type type, int n) {
        if (type instanceof WildcardType wildcard) return parameter(wildcard.getUpperBounds()[0], n);
        return type instanceof ParameterizedType generic ? generic.getActualTypeArguments()[n] : Object.class;
    }

    protected static void encode(Object value, StringBuilder out, int depth) throws Mismatch {
        if (depth++ > 1000) throw new Mismatch("it contains itself, or is nested too deeply");
        if ((value instanceof Double || value instanceof Float) && !Double.isFinite(((Number) value).doubleValue())) {
            throw new Mismatch(value.toString());
        } else if (value == null || value instanceof Boolean || value instanceof Number) {
            out.append(value);
        } else if (value instanceof CharSequence || value instanceof Character) {
            out.append('"');
            String string = value.toString();
            for (int n = 0, c; n < string.length(); n += Character.charCount(c)) {
                c = string.codePointAt(n);
                // UTF-8 would turn half of a pair into a question mark.
                boolean isHalf = c >= Character.MIN_SURROGATE && c <= Character.MAX_SURROGATE;
                if (c < ' ' || c == '"' || c == '\\' || isHalf) out.append("\\u").append(Integer.toHexString(0x10000 | c), 1, 5);
                else out.appendCodePoint(c);
            }
            out.append('"');
        } else if (value instanceof Optional<?> optional) {
            encode(optional.orElse(null), out, depth);
        } else if (value instanceof Collection<?> items) {
            encode(items.toArray(), out, depth);
        } else if (value.getClass().isArray()) {
            out.append('[');
            for (int n = 0; n < Array.getLength(value); n++) encode(Array.get(value, n), out.append(n > 0 ? "," : ""), depth);
            out.append(']');
        } else if (value instanceof Map<?, ?> entries) {
            int begin = out.append('{').length();
            for (Map.Entry<?, ?> entry : entries.entrySet()) {
                encode(String.valueOf(entry.getKey()), out.append(out.length() > begin ? "," : ""), depth);
                encode(entry.getValue(), out.append(':'), depth);
            }
            out.append('}');
        } else {
            throw new Mismatch("an object of the class " + value.getClass().getName());
        }
    }

    protected static Constructor<?> shortestConstructor(Class<?> type) {
        Constructor<?> shortest = null;
        for (Constructor<?> other : type.getDeclaredConstructors()) {
            if (shortest == null || other.getParameterCount() < shortest.getParameterCount()) shortest = other;
        }
        shortest.setAccessible(true);
        return shortest;
    }

    /** Returns the arguments for a node whose fields are set afterwards. */
    protected static Object[] zeros(Constructor<?> constructor) {
        Class<?>[] types = constructor.getParameterTypes();
        Object[] zeros = new Object[types.length];
        for (int n = 0; n < zeros.length; n++) {
            if (types[n].isPrimitive()) zeros[n] = Array.get(Array.newInstance(types[n], 1), 0);
            else if (types[n] == List.class || types[n] == ArrayList.class) zeros[n] = new ArrayList<>();
        }
        return zeros;
    }

    /** Removes the frames of the harness, and those of the JDK through which it has called the program. */
    private static void hideFrames(Throwable error, Map<Throwable, Boolean> seen) {
        if (error == null || seen.put(error, true) != null) return;
        StackTraceElement[] frames = error.getStackTrace();
        int end = 0;
        while (end < frames.length && !frames[end].getClassName().startsWith("__quorun__.")) end++;
        if (end < frames.length) {
            while (end > 0 && frames[end - 1].getModuleName() != null) end--;
            error.setStackTrace(Arrays.copyOf(frames, end));
        }

        hideFrames(error.getCause(), seen);
        for (Throwable suppressed : error.getSuppressed()) hideFrames(suppressed, seen);
    }

    /** Runs the case in `text`, and returns its record. */
    protected abstract String runCase() throws ReflectiveOperationException;

    /** Returns a harness for the same calls that has seen no class of the program. */
    protected abstract Harness unbound();

    /** Finds a class of the program, and does not initialize it. */
    protected static Class<?> programClass(String name) throws ClassNotFoundException {
        return Class.forName(name, false, Thread.currentThread().getContextClassLoader());
    }

    /** Runs all cases, and ends the process. */
    protected void run() throws Throwable {
        // By default, reflection generates classes, which takes longer than most tests.
        System.setProperty("jdk.reflect.useNativeAccessorOnly", "true");
        OutputStream records = new FileOutputStream("__quorun__/records", true);
        if (new File(Series.ENDED).exists()) {
            Series series = new Series();
            do {
                Thread.currentThread().setContextClassLoader(series.newLoader());
                unbound().runCases(records);
            } while (series.awaitNextCase());
        } else {
            runCases(records);
        }
        Runtime.getRuntime().halt(0);
    }

    /** Returns the CPU time of the process in ticks, or -1. The JDK's own figure takes longer to load than most tests. */
    private static long cpuTicks() {
        try (InputStream file = new FileInputStream("/proc/self/stat")) {
            String line = new String(file.readAllBytes(), "ISO-8859-1");
            // utime and stime are the fields 14 and 15 in proc_pid_stat(5), and the name is field 2.
            String[] fields = line.substring(line.lastIndexOf(')') + 2).split(" ");
            return Long.parseLong(fields[11]) + Long.parseLong(fields[12]);
        } catch (IOException | RuntimeException error) {
            return -1;
        }
    }

    private void runCases(OutputStream records) throws Throwable {
        String[] cases = new String(System.in.readAllBytes(), "UTF-8").split("\0");
        byte[] separator = cases.length > 1 ? new byte[] {0, 0x1e} : new byte[0];

        try {
            for (String arguments : cases) {
                text = arguments;
                at = 0;
                long startTicks = cpuTicks();
                long startNanos = System.nanoTime();
                String record = runCase();
                // The clock is exact, but goes on while the program waits. The kernel's count of CPU time has steps of 10 ms.
                long micros = (System.nanoTime() - startNanos) / 1000;
                if (micros > TICK_MICROS && startTicks >= 0) micros = Math.min(micros, (cpuTicks() - startTicks + 1) * TICK_MICROS);
                records.write(new StringBuilder("@").append(micros).append('\n').append(record).append('\n').toString().getBytes("UTF-8"));
                for (PrintStream stream : new PrintStream[] {System.out, System.err}) {
                    stream.write(separator);
                    stream.flush();
                }
            }
        } catch (Throwable caught) {
            Throwable error = caught instanceof InvocationTargetException ? caught.getCause() : caught;
            hideFrames(error, new IdentityHashMap<>());

            boolean isWrapper = error instanceof ExceptionInInitializerError && error.getCause() != null;
            String summary = (isWrapper ? error.getCause() : error).toString().replace('\n', ' ').replace('\r', ' ');
            records.write("^".concat(summary.substring(0, Math.min(summary.length(), 1024))).concat("\n").getBytes("UTF-8"));
            throw error;
        }
    }
}
