package __quorun__;

import java.io.IOException;
import java.io.UncheckedIOException;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.nio.file.Files;
import java.nio.file.Path;

/** Guard of unit_tester.sh. Runs a class, and records its source if main returns, or the source that calls exit. */
public class UnitTester {
    private static volatile boolean hasReturned;

    public static void main(String[] arguments) throws Throwable {
        Path source = Path.of(arguments[1]);
        Runtime.getRuntime().addShutdownHook(new Thread(() -> recordEnd(source)));

        Class<?> tester = Class.forName(arguments[0]);
        Method main;
        try {
            main = tester.getDeclaredMethod("main", String[].class);
        } catch (NoSuchMethodException absent) {
            main = tester.getDeclaredMethod("main");
        }
        main.setAccessible(true);

        try {
            Object instance = null;
            if (!Modifier.isStatic(main.getModifiers())) {
                var constructor = tester.getDeclaredConstructor();
                constructor.setAccessible(true);
                instance = constructor.newInstance();
            }
            main.invoke(instance, main.getParameterCount() == 0 ? new Object[0] : new Object[] {new String[0]});
        } catch (InvocationTargetException failure) {
            throw failure.getCause();
        }
        hasReturned = true;
    }

    private static void recordEnd(Path tester) {
        String caller = callerOfExit();
        if (caller == null && !hasReturned) return;
        try {
            Path ender = caller == null ? tester : tester.resolveSibling(caller);
            Files.writeString(Path.of(System.getenv("QUORUN_ENDED")), ender.toString());
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }

    /** Returns the name of the source whose call of exit waits for this hook, or null. */
    private static String callerOfExit() {
        for (StackTraceElement[] stack : Thread.getAllStackTraces().values()) {
            boolean isExiting = false;
            for (StackTraceElement frame : stack) {
                isExiting |= frame.getClassName().equals("java.lang.Runtime") && frame.getMethodName().equals("exit");
                if (isExiting && frame.getModuleName() == null) return frame.getFileName();
            }
        }
        return null;
    }
}
