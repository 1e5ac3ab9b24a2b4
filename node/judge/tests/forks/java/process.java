//: args a ä
//: prints true
import java.io.File;
import java.nio.file.*;
import java.util.*;

public class Main {
    public static void main(String[] args) throws Exception {
        System.out.println(Runtime.getRuntime().maxMemory());
        System.out.println(new TreeMap<>(System.getenv()));
        var properties = new TreeMap<>(System.getProperties());
        System.out.println(properties.remove("user.name").equals(Files.getOwner(Path.of("Main.java")).getName()) + " " + properties);
        System.out.println(ProcessHandle.current().pid() == Long.parseLong(Files.readSymbolicLink(Path.of("/proc/self")).toString()));
        System.out.println(Files.readSymbolicLink(Path.of("/proc/self/fd/3")));
        System.out.println(Arrays.stream(new File("/proc/self/fd").list()).anyMatch(name -> name.length() > 1));
        System.out.println(Thread.getAllStackTraces().keySet().stream().map(Thread::getName).sorted().toList());
        for (var name : List.of("cmdline", "environ", "limits")) System.out.println(Files.readString(Path.of("/proc/self", name)));
        new ProcessBuilder("env").inheritIO().start().waitFor();
    }
}
