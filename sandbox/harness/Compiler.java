import java.io.*;
import java.nio.charset.StandardCharsets;
import java.nio.file.*;
import java.util.*;
import java.util.stream.*;

/**
 * Runs javac for one job after the other, each time with new state and in an empty folder.
 *
 * <p>A part is a length (4 bytes) and that many bytes. A request has two lists, each a count and that many parts: the
 * arguments, then names and contents of files in turn. The answer is one part and a line feed. The part has the exit code (4
 * bytes), processor time in microseconds and memory in KiB (8 bytes each), a part with the messages, and names and contents of
 * all that is in the folder. The name of a folder ends with a slash.
 */
public class Compiler {
    private static final Path BOX = Paths.get("").toAbsolutePath();

    public static void main(String[] unused) throws IOException {
        // As the command javac does: the class path of this JVM is not that of the program.
        System.setProperty("application.home", System.getProperty("java.home"));
        // Such an image could bring annotation processors.
        if (System.getenv("CLASSPATH") != null) return;
        DataInputStream in = new DataInputStream(System.in);
        DataOutputStream out = new DataOutputStream(System.out);
        System.setOut(System.err);
        while (true) {
            write(out, compile(in));
            out.write('\n');
            out.flush();
        }
    }

    private static byte[] compile(DataInputStream in) throws IOException {
        String[] arguments = new String[in.readInt()];
        for (int i = 0; i < arguments.length; i++) arguments[i] = text(in);
        for (int parts = in.readInt(); parts > 0; parts -= 2) {
            Path file = BOX.resolve(text(in)).normalize();
            if (!file.startsWith(BOX)) throw new IOException("outside of the folder: " + file);
            Files.createDirectories(file.getParent());
            Files.write(file, in.readNBytes(in.readInt()));
        }
        long before = cpuMicroseconds();
        StringWriter messages = new StringWriter();
        ByteArrayOutputStream bytes = new ByteArrayOutputStream();
        DataOutputStream answer = new DataOutputStream(bytes);
        int code = com.sun.tools.javac.Main.compile(arguments, new PrintWriter(messages));
        // Classes of the compiler may be broken after it ran out of stack or memory.
        if (code > 2) System.exit(code);
        answer.writeInt(code);
        answer.writeLong(cpuMicroseconds() - before);
        answer.writeLong(Runtime.getRuntime().totalMemory() / 1024);
        write(answer, messages.toString().getBytes(StandardCharsets.UTF_8));
        List<Path> paths;
        try (Stream<Path> all = Files.walk(BOX)) {
            paths = all.skip(1).collect(Collectors.toList());
        }
        for (Path path : paths) {
            boolean isFolder = Files.isDirectory(path);
            write(answer, (BOX.relativize(path) + (isFolder ? "/" : "")).getBytes(StandardCharsets.UTF_8));
            write(answer, isFolder ? new byte[0] : Files.readAllBytes(path));
        }
        Collections.reverse(paths);
        for (Path path : paths) Files.delete(path);
        return bytes.toByteArray();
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
