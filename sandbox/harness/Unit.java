package __quorun__;

import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.nio.file.Path;
import java.util.*;
import java.util.regex.Pattern;
import org.junit.platform.engine.TestExecutionResult;
import org.junit.platform.engine.discovery.*;
import org.junit.platform.engine.support.descriptor.MethodSource;
import org.junit.platform.launcher.*;
import org.junit.platform.launcher.core.*;

/**
 * Runs the classes of the files that are its arguments with JUnit, and prints TAP. A method with parameters is one test,
 * because the number of its calls is not known in advance.
 */
public class Unit implements TestExecutionListener {
    private final PrintStream out = new PrintStream(System.out, true, StandardCharsets.UTF_8);
    private final Map<TestIdentifier, String> pending = new LinkedHashMap<>();
    private TestPlan plan;
    private String failure;

    public static void main(String[] files) {
        Unit listener = new Unit();
        System.setOut(System.err);
        StringJoiner names = new StringJoiner("|", "(.*\\.)?(", ")(\\$.*)?");
        for (String file : files) names.add(Pattern.quote(file.replaceAll(".*/|\\.java$", "")));
        LauncherDiscoveryRequest request = LauncherDiscoveryRequestBuilder.request()
                .selectors(DiscoverySelectors.selectClasspathRoots(Set.of(Path.of("").toAbsolutePath())))
                .filters(ClassNameFilter.includeClassNamePatterns(names.toString()))
                .configurationParameter("junit.jupiter.execution.parallel.enabled", "false")
                .build();
        LauncherFactory.create().execute(request, listener);
        System.exit(0);
    }

    @Override
    public void testPlanExecutionStarted(TestPlan plan) {
        this.plan = plan;
        plan.getRoots().forEach(this::announce);
    }

    private void announce(TestIdentifier test) {
        if (test.getSource().orElse(null) instanceof MethodSource method) {
            pending.put(test, method.getClassName() + "." + method.getMethodName());
            out.println("# test: " + pending.get(test));
        } else {
            plan.getChildren(test).forEach(this::announce);
        }
    }

    @Override
    public void executionStarted(TestIdentifier test) {
        if (pending.containsKey(test)) failure = null;
    }

    @Override
    public void executionSkipped(TestIdentifier test, String reason) {
        report(test, "skipped");
    }

    @Override
    public void executionFinished(TestIdentifier test, TestExecutionResult result) {
        result.getThrowable().ifPresent(error -> failure = error.toString());
        report(test, failure);
    }

    /** Reports a test, or those of a class that have not run. */
    private void report(TestIdentifier test, String reason) {
        String name = pending.remove(test);
        if (name != null) {
            out.println((reason == null ? "ok - " : "not ok - ") + name);
            if (reason != null) reason.lines().limit(30).forEach(line -> out.println("# | " + line));
        } else if (reason != null) {
            plan.getChildren(test).forEach(child -> report(child, reason));
        }
    }
}
