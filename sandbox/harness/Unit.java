package __quorun__;

import java.io.*;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.Paths;
import java.util.*;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import org.junit.platform.engine.FilterResult;
import org.junit.platform.engine.TestExecutionResult;
import org.junit.platform.engine.TestSource;
import org.junit.platform.engine.UniqueId;
import org.junit.platform.engine.discovery.*;
import org.junit.platform.engine.support.descriptor.MethodSource;
import org.junit.platform.launcher.*;
import org.junit.platform.launcher.core.*;
import org.junit.runners.Suite;

/**
 * Runs the classes of the files that are its arguments with JUnit, and prints TAP. The calls of a method with
 * parameters and the tests of a factory are subtests, because their number is not known in advance.
 *
 * <p>This is Java 8, because it is compiled with the arguments of the job, which can name that release.
 */
public class Unit implements TestExecutionListener {
    private final PrintWriter out = new PrintWriter(new OutputStreamWriter(System.out, StandardCharsets.UTF_8), true);
    private final Map<UniqueId, String> pending = new LinkedHashMap<>();
    /** Failures of classes that belong to none of their tests, as after `@AfterAll`. */
    private final Map<String, String> late = new LinkedHashMap<>();
    /** The first failure within each subtest of the running test, or null. */
    private final Map<TestIdentifier, String> subtests = new LinkedHashMap<>();
    private TestPlan plan;
    private String failure;

    public static void main(String[] files) {
        Unit listener = new Unit();
        System.setOut(System.err);
        Set<String> sources = new HashSet<>();
        for (String file : files) sources.add(file.replaceAll(".*/", ""));
        LauncherDiscoveryRequestBuilder request = LauncherDiscoveryRequestBuilder.request()
                .selectors(DiscoverySelectors.selectClasspathRoots(Collections.singleton(Paths.get("").toAbsolutePath())))
                .filters((ClassNameFilter) name -> FilterResult.includedIf(sources.contains(sourceOf(name)) && !isSuite(name)))
                // A process that goes on after a crash needs the same order.
                .configurationParameter("junit.jupiter.execution.order.random.seed", "1")
                .configurationParameter("junit.jupiter.execution.parallel.enabled", "false");
        Launcher launcher = LauncherFactory.create();
        listener.collect(launcher.discover(request.build()));
        int begun = Integer.parseInt(System.getenv("QUORUN_BEGUN"));
        if (begun == 0) {
            listener.pending.values().forEach(name -> listener.out.println("# test: " + name));
        } else {
            Set<UniqueId> over = listener.pending.keySet().stream().limit(begun).collect(Collectors.toSet());
            PostDiscoveryFilter rest = test -> FilterResult.includedIf(!over.contains(test.getUniqueId()));
            listener.collect(launcher.discover(request.filters(rest).build()));
            listener.pending.keySet().removeAll(over);
        }
        listener.beginNext();
        launcher.execute(listener.plan, listener);
        listener.late.forEach(listener::print);
        if (listener.pending.isEmpty()) listener.out.println("# end");
        System.exit(0);
    }

    /** Returns the name of the source file that the compiler has recorded in a class, or else the usual one. */
    private static String sourceOf(String name) {
        String source = name.replaceAll(".*\\.|\\$.*", "") + ".java";
        Path path = Paths.get(name.replace('.', '/') + ".class");
        try (DataInputStream in = new DataInputStream(new ByteArrayInputStream(Files.readAllBytes(path)))) {
            in.skipBytes(8); // magic number and version
            String[] texts = readConstants(in);
            in.skipBytes(6); // flags, class and superclass
            in.skipBytes(2 * in.readUnsignedShort()); // interfaces
            skipMembers(in); // fields
            skipMembers(in); // methods
            for (int left = in.readUnsignedShort(); left > 0; left--) {
                String attribute = texts[in.readUnsignedShort()];
                int length = in.readInt();
                if (attribute.equals("SourceFile")) return texts[in.readUnsignedShort()];
                in.skipBytes(length);
            }
            return source;
        } catch (IOException error) {
            return source;
        }
    }

    /** Returns the texts of a constant pool. Section 4.4 of the JVM's specification has the tags and their sizes. */
    private static String[] readConstants(DataInputStream in) throws IOException {
        String[] texts = new String[in.readUnsignedShort()];
        for (int index = 1; index < texts.length; index++) {
            switch (in.readUnsignedByte()) {
                case 1:
                    texts[index] = in.readUTF();
                    break;
                case 5: case 6:
                    in.skipBytes(8);
                    index++;
                    break;
                case 7: case 8: case 16: case 19: case 20:
                    in.skipBytes(2);
                    break;
                case 15:
                    in.skipBytes(3);
                    break;
                default:
                    in.skipBytes(4);
            }
        }
        return texts;
    }

    private static void skipMembers(DataInputStream in) throws IOException {
        for (int members = in.readUnsignedShort(); members > 0; members--) {
            in.skipBytes(6); // flags, name and type
            for (int attributes = in.readUnsignedShort(); attributes > 0; attributes--) {
                in.skipBytes(2);
                in.skipBytes(in.readInt());
            }
        }
    }

    /** A suite of JUnit 4 would run the tests of its classes a second time. */
    private static boolean isSuite(String name) {
        try {
            return Class.forName(name, false, Unit.class.getClassLoader()).isAnnotationPresent(Suite.SuiteClasses.class);
        } catch (ClassNotFoundException | LinkageError error) {
            return false;
        }
    }

    private void collect(TestPlan plan) {
        this.plan = plan;
        pending.clear();
        plan.getRoots().forEach(this::collect);
    }

    private void collect(TestIdentifier test) {
        TestSource source = test.getSource().orElse(null);
        if (source instanceof MethodSource) {
            MethodSource method = (MethodSource) source;
            pending.put(test.getUniqueIdObject(), classOf(test, method) + "." + method.getMethodName());
        } else {
            plan.getChildren(test).forEach(this::collect);
        }
    }

    /** Names a nested class after the class that runs it, because several can inherit it. */
    private static String classOf(TestIdentifier test, MethodSource method) {
        StringJoiner name = new StringJoiner("$").setEmptyValue(method.getClassName());
        for (UniqueId.Segment segment : test.getUniqueIdObject().getSegments()) {
            if (Arrays.asList("class", "nested-class").contains(segment.getType())) name.add(segment.getValue());
        }
        return name.toString();
    }

    /** The hooks before a test count as a part of it. */
    private void beginNext() {
        pending.values().stream().findFirst().ifPresent(name -> out.println("# begin: " + name));
    }

    @Override
    public void executionSkipped(TestIdentifier test, String reason) {
        // The method that `@EnabledIf` or `@DisabledIf` names can ask the submission.
        boolean isMarked = !String.valueOf(reason).contains(" evaluated to ");
        if (isCall(test)) subtests.putIfAbsent(subtestOf(test), "skipped");
        report(test, isMarked ? " # TODO" : "", "skipped");
    }

    @Override
    public void executionFinished(TestIdentifier test, TestExecutionResult result) {
        result.getThrowable().ifPresent(error -> failure = error.toString());
        if (isCall(test)) {
            subtests.putIfAbsent(subtestOf(test), result.getThrowable().map(Object::toString).orElse(null));
            return;
        }
        // A test that has failed by itself may not have reached all of its subtests.
        if (result.getThrowable().isPresent() || System.getenv("QUORUN_SUBTESTS") == null) subtests.clear();
        if (failure != null && !pending.containsKey(test.getUniqueIdObject())
                && plan.getDescendants(test).stream().noneMatch(own -> pending.containsKey(own.getUniqueIdObject()))) {
            late.put(test.getLegacyReportingName(), failure);
        }
        report(test, "", failure);
        failure = null;
    }

    /** Returns whether this is one of the calls of a method that is a test. */
    private boolean isCall(TestIdentifier test) {
        return plan.getParent(test).filter(own -> pending.containsKey(own.getUniqueIdObject()) || isCall(own)).isPresent();
    }

    /** Returns this call, or the container of a factory that has it. */
    private TestIdentifier subtestOf(TestIdentifier call) {
        return plan.getParent(call).filter(this::isCall).map(this::subtestOf).orElse(call);
    }

    /** Reports a test, or those of a class that have not run. */
    private void report(TestIdentifier test, String directive, String reason) {
        String name = pending.remove(test.getUniqueIdObject());
        if (name != null) {
            print(name + directive, reason);
            subtests.forEach(this::printSubtest);
            subtests.clear();
            beginNext();
        } else if (reason != null) {
            plan.getChildren(test).forEach(child -> report(child, directive, reason));
        }
    }

    private void print(String name, String reason) {
        out.println((reason == null ? "ok - " : "not ok - ") + name);
        if (reason != null) lines(reason).limit(30).forEach(line -> out.println("# | " + line));
    }

    private void printSubtest(TestIdentifier subtest, String reason) {
        String name = subtest.getDisplayName().replaceAll("[\\\\#]", "\\\\$0").replaceAll("\\R", " ");
        // An object's hash would give the subtest another name in each run.
        name = name.replaceAll("(/0x\\p{XDigit}+)?@\\p{XDigit}{5,8}\\b", "");
        out.println((reason == null ? "# subtest: ok - " : "# subtest: not ok - ") + name);
        if (reason == null) return;
        lines(reason.substring(0, Math.min(reason.length(), 500))).forEach(line -> out.println("# | " + line));
    }

    private static Stream<String> lines(String text) {
        return new BufferedReader(new StringReader(text)).lines();
    }
}
