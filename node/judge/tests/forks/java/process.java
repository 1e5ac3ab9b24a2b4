import java.io.File;
import java.nio.file.*;
import java.util.*;

public class Main {
    public static void main(String[] args) throws Exception {
        System.out.println(new Object().hashCode() + " " + Runtime.getRuntime().maxMemory());
        System.out.println(new TreeMap<>(System.getenv()));
        System.out.println(new TreeMap<>(System.getProperties()).headMap("user.name"));
        System.out.println(Files.readSymbolicLink(Path.of("/proc/self/fd/3")));
        System.out.println(Arrays.stream(new File("/proc/self/fd").list()).anyMatch(name -> name.length() > 1));
        System.out.println(Thread.getAllStackTraces().keySet().stream().map(Thread::getName).sorted().toList());
        for (var name : List.of("cmdline", "environ", "limits")) System.out.println(Files.readString(Path.of("/proc/self", name)));
        new ProcessBuilder("env").inheritIO().start().waitFor();
    }
}
