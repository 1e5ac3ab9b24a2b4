import java.nio.file.*;

public class Main {
    public static void main(String[] args) throws Exception {
        // Each thread has the rights of the job.
        String user = Files.getAttribute(Path.of("Main.java"), "unix:uid").toString();
        var lines = new java.util.TreeSet<String>();
        for (String task : new java.io.File("/proc/self/task").list()) {
            try {
                lines.addAll(Files.readAllLines(Path.of("/proc/self/task", task, "status")));
            } catch (java.io.IOException ended) {
                // A compiler's thread can end.
            }
        }
        lines.removeIf(line -> !line.matches("(Uid|Gid|Groups|Cap...|NoNewPrivs|Seccomp\\w*|SigIgn|SigCgt):.*"));
        System.out.println(String.join("\n", lines).replace(user, "own"));
    }
}
