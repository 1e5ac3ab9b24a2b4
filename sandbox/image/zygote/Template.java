package quorun.zygote;

import java.io.*;
import java.nio.charset.Charset;
import java.util.*;
import java.util.stream.*;

/**
 * The part of the JVM's template that is written in Java. native/java.c calls it.
 *
 * <p>The warm-up links and compiles the usual input and output once for all programs. It must initialize no class that keeps the
 * process, the environment, a random seed, or a property that programs set, such as that of the legacy merge sort.
 */
final class Template {
    private static final int ROUNDS = 40;

    /** A slow host gets fewer rounds, because a job waits. */
    private static final long TIMEOUT_NS = 1_000_000_000;

    static void warm() throws IOException {
        long start = System.nanoTime();
        try (PrintStream out = new PrintStream(new BufferedOutputStream(new FileOutputStream("/dev/null")), true)) {
            for (int round = 0; round < ROUNDS && System.nanoTime() - start < TIMEOUT_NS; round++) {
                scan(out);
                readLines(out);
                print(out, round, start, 0.5 * round, "text");
            }
        }
        System.gc();
    }

    private static InputStream input(String line) {
        return new BufferedInputStream(new ByteArrayInputStream(line.repeat(20).getBytes()));
    }

    private static void scan(PrintStream out) {
        Scanner scanner = new Scanner(input("3 -12 4000000000 word 1.5\n"));
        while (scanner.hasNextInt()) {
            out.println(scanner.nextInt() + scanner.nextInt());
            out.println(scanner.nextLong());
            if (scanner.hasNext()) out.print(scanner.next());
            scanner.nextDouble();
            scanner.nextLine();
        }
    }

    private static void readLines(PrintStream out) throws IOException {
        BufferedReader reader = new BufferedReader(new InputStreamReader(input("123 45\n")));
        PrintWriter writer = new PrintWriter(new BufferedWriter(new OutputStreamWriter(out)));
        StringBuilder text = new StringBuilder();
        for (String line; (line = reader.readLine()) != null; ) {
            text.append(Long.parseLong(new StringTokenizer(line).nextToken())).append('\n');
            writer.println(Integer.parseInt(line.trim().split(" ")[1]));
        }
        writer.print(text);
        writer.flush();
        new StreamTokenizer(new InputStreamReader(input("1\n"))).nextToken();
    }

    /** Each combination of types in a concatenation needs method handles of its own. */
    private static void print(PrintStream out, int small, long large, double real, String text) {
        out.println(small + " ");
        out.println(large + " ");
        out.println(real + " ");
        out.println(text + " ");
        out.println(small + " " + small);
        out.println(large + " " + large);
        out.println(text + " " + small);
        out.println(text + " " + text);
        out.printf("%d %.2f %s%n", small, real, text);
        int[] numbers = Arrays.stream("3 1 2".split("\\s+")).mapToInt(Integer::parseInt).toArray();
        out.println(Arrays.stream(numbers).mapToObj(number -> text + number).collect(Collectors.joining(" ")));
    }

    /** Uses the JVM's own threads, which collect garbage and process references, and a new one. */
    static void prove() throws InterruptedException {
        var queue = new java.lang.ref.ReferenceQueue<Object>();
        var reference = new java.lang.ref.WeakReference<>(new Object(), queue);
        Thread thread = new Thread(System::gc);
        thread.start();
        thread.join();
        if (queue.remove() != reference) throw new IllegalStateException("another reference");
    }

    static void setProperties(byte[] command, byte[] user) {
        Charset charset = Charset.forName(System.getProperty("sun.jnu.encoding"));
        System.setProperty("sun.java.command", new String(command, charset));
        System.setProperty("user.name", new String(user, charset));
    }
}
