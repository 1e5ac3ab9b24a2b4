import java.io.*;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.nio.file.*;
import java.util.*;
import java.util.stream.*;

/**
 * Runs javac for one job after the other, each time with new state and in an empty directory.
 *
 * <p>A part is a length (4 bytes) and that many bytes. A request has three lists, each a count and that many parts: the
 * arguments, names and contents of files in turn, and the same for a harness, which is independent of those files. If the
 * arguments begin with a class path, the harness has it too.
 *
 * <p>The answer is one part and a line feed. The part has the exit code (4 bytes), processor time in microseconds and
 * memory in KiB (8 bytes each), a part with the messages, and names and contents of all that is in the directory. The name of a
 * directory ends with a slash.
 */
public class Compiler {
    private static final Path BOX = Paths.get("").toAbsolutePath();
    /** Exit code for a job that needs a compiler of its own, as that of javac for wrong arguments. */
    private static final int UNFIT = 2;
    /** The classes of the node's few harnesses, by their sources. */
    private static final Map<Map<String, ByteBuffer>, Map<String, byte[]>> HARNESSES = new HashMap<>();

    public static void main(String[] unused) throws IOException {
        // As the command javac does: the class path of this JVM is not that of the program.
        System.setProperty("application.home", System.getProperty("java.home"));
        // Such an image could bring annotation processors.
        if (System.getenv("CLASSPATH") != null) return;
        DataInputStream in = new DataInputStream(System.in);
        DataOutputStream out = new DataOutputStream(System.out);
        System.setOut(System.err);
        while (true) {
            write(out, answer(in));
            out.write('\n');
            out.flush();
        }
    }

    private static byte[] answer(DataInputStream in) throws IOException {
        List<String> arguments = new ArrayList<>();
        for (int count = in.readInt(); count > 0; count--) arguments.add(text(in));
        Map<String, ByteBuffer> sources = files(in);
        Map<String, ByteBuffer> harness = files(in);

        long before = cpuMicroseconds();
        StringWriter messages = new StringWriter();
        Map<String, byte[]> classes = classesOf(harness, arguments.subList(0, arguments.indexOf("-cp") == 0 ? 2 : 0));
        Map<String, byte[]> folder = new TreeMap<>();
        int code = UNFIT;
        if (classes != null) {
            code = compile(arguments, sources, messages, folder);
            // One compiler for both would reject a class that the harness has too.
            if (classes.keySet().stream().anyMatch(name -> name.endsWith(".class") && folder.containsKey(name))) code = UNFIT;
            folder.putAll(classes);
        }

        ByteArrayOutputStream bytes = new ByteArrayOutputStream();
        DataOutputStream answer = new DataOutputStream(bytes);
        answer.writeInt(code);
        answer.writeLong(cpuMicroseconds() - before);
        answer.writeLong(Runtime.getRuntime().totalMemory() / 1024);
        write(answer, messages.toString().getBytes(StandardCharsets.UTF_8));
        for (Map.Entry<String, byte[]> file : folder.entrySet()) {
            write(answer, file.getKey().getBytes(StandardCharsets.UTF_8));
            write(answer, file.getValue());
        }
        return bytes.toByteArray();
    }

    /** Compiles a harness once. No file of a job is in the directory meanwhile. Returns null if the image lacks its libraries. */
    private static Map<String, byte[]> classesOf(Map<String, ByteBuffer> harness, List<String> options) throws IOException {
        if (harness.isEmpty()) return Map.of();
        Map<String, byte[]> classes = HARNESSES.get(harness);
        if (classes != null) return classes;

        classes = new TreeMap<>();
        List<String> arguments = new ArrayList<>(options);
        arguments.addAll(harness.keySet());
        if (compile(arguments, harness, new StringWriter(), classes) != 0) return null;
        classes.keySet().removeAll(harness.keySet());
        HARNESSES.put(harness, classes);
        return classes;
    }

    /** Runs javac, moves all files to `folder`, and returns the exit code. */
    private static int compile(Collection<String> arguments, Map<String, ByteBuffer> sources, Writer messages, Map<String, byte[]> folder)
            throws IOException {
        for (Map.Entry<String, ByteBuffer> source : sources.entrySet()) {
            Path file = BOX.resolve(source.getKey()).normalize();
            if (!file.startsWith(BOX)) throw new IOException("outside of the directory: " + file);
            Files.createDirectories(file.getParent());
            Files.write(file, source.getValue().array());
        }

        int code = com.sun.tools.javac.Main.compile(arguments.toArray(new String[0]), new PrintWriter(messages));
        // Classes of the compiler may be broken after it ran out of stack or memory.
        if (code > 2) System.exit(code);

        List<Path> paths;
        try (Stream<Path> all = Files.walk(BOX)) {
            paths = all.skip(1).collect(Collectors.toList());
        }
        Collections.reverse(paths);
        for (Path path : paths) {
            boolean isFolder = Files.isDirectory(path);
            folder.put(BOX.relativize(path) + (isFolder ? "/" : ""), isFolder ? new byte[0] : Files.readAllBytes(path));
            Files.delete(path);
        }
        return code;
    }

    private static Map<String, ByteBuffer> files(DataInputStream in) throws IOException {
        Map<String, ByteBuffer> files = new LinkedHashMap<>();
        for (int parts = in.readInt(); parts > 0; parts -= 2) files.put(text(in), ByteBuffer.wrap(in.readNBytes(in.readInt())));
        return files;
    }

    private static long cpuMicroseconds() {
        return ProcessHandle.current().info().totalCpuDuration().map(time -> time.toNanos() / 1000).orElse(0L);
    }

    private static String text(DataInputStream in) throws IOException {
        return new String(in.readNBytes(in.readInt()), StandardCharsets.UTF_8);
    }

    private static void write(DataOutputStream out, byte[] part) throws IOException {
        out.writeInt(part.length);
        out.write(part);
    }
}
