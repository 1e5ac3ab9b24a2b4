package __quorun__;

import java.io.*;
import java.util.*;
import java.util.zip.*;

/** Gives each case of a series fresh classes of the program. `judging::calls::reuse` in the executor describes the protocol. */
final class Series {
    static final String ENDED = "__quorun__/ended";

    /** Content of the class files that were looked for. It is null for a class that is not the program's. */
    private final Map<String, byte[]> classFiles = new HashMap<>();
    private final OutputStream ended = new FileOutputStream(ENDED);
    private final InputStream resume = new FileInputStream("__quorun__/resume");
    private final List<Object> initialState = sharedState();
    /** True if the program may have added a shutdown hook. The JDK does not list those. */
    private boolean mayHaveHook;

    private class Loader extends ClassLoader {
        @Override
        protected synchronized Class<?> loadClass(String name, boolean resolve) throws ClassNotFoundException {
            Class<?> loaded = findLoadedClass(name);
            if (loaded != null) return loaded;
            byte[] code = classFile(name);
            return code == null ? getParent().loadClass(name) : defineClass(name, code, 0, code.length);
        }
    }

    Series() throws IOException {}

    private synchronized byte[] classFile(String name) throws ClassNotFoundException {
        try {
            if (!classFiles.containsKey(name)) {
                byte[] code = readOwnFile(name.replace('.', '/').concat(".class"));
                mayHaveHook |= code != null && new String(code, "ISO-8859-1").contains("addShutdownHook");
                classFiles.put(name, code);
            }
            return classFiles.get(name);
        } catch (IOException error) {
            throw new ClassNotFoundException(name, error);
        }
    }

    /** Reads a file from the class path, but not from the image's libraries, which lie outside the box. */
    private static byte[] readOwnFile(String name) throws IOException {
        for (String path : System.getProperty("java.class.path").split(":")) {
            File place = new File(path.isEmpty() ? "." : path);
            if (place.isAbsolute() && !place.toPath().startsWith(System.getProperty("user.dir"))) continue;
            if (place.isFile()) {
                try (ZipFile jar = new ZipFile(place)) {
                    ZipEntry entry = jar.getEntry(name);
                    if (entry != null) return jar.getInputStream(entry).readAllBytes();
                }
            } else if (new File(place, name).isFile()) {
                try (InputStream file = new FileInputStream(new File(place, name))) {
                    return file.readAllBytes();
                }
            }
        }
        return null;
    }

    /** Returns those parts of the JDK's state that programs commonly change. */
    private static List<Object> sharedState() {
        Thread thread = Thread.currentThread();
        boolean hasInput;
        try {
            hasInput = System.in.available() >= 0;
        } catch (IOException closed) {
            hasInput = false;
        }
        // A closed stream has an error from its next use on.
        System.out.flush();
        System.err.flush();
        return Arrays.asList(
                System.in, System.out, System.err, hasInput, System.out.checkError(), System.err.checkError(),
                System.getProperties().hashCode(), Locale.getDefault(), Locale.getDefault(Locale.Category.FORMAT),
                thread.getThreadGroup().getParent().activeCount(), thread.isInterrupted(), thread.getUncaughtExceptionHandler(),
                Thread.getDefaultUncaughtExceptionHandler());
    }

    /** Returns the loader for the classes of one case. */
    ClassLoader newLoader() {
        return new Loader();
    }

    /** Ends a case, and waits for the next one. Returns false at once if that needs a new process. */
    boolean awaitNextCase() throws IOException {
        if (mayHaveHook || !sharedState().equals(initialState)) return false;
        ended.write('0');
        return resume.read() >= 0;
    }
}
