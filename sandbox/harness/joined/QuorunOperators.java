// Follows a program that defines equals or compareTo.
class QuorunOperators {
    // Number of running calls of the program.
    static final java.util.concurrent.atomic.AtomicInteger inside = new java.util.concurrent.atomic.AtomicInteger();

    // Fails the assertion if the tests themselves have applied an operator of the program.
    static void applied() {
        if (inside.get() > 0) return;
        // A constructor or the initializer of a class does not count its calls.
        if (StackWalker.getInstance().walk(frames -> frames.anyMatch(frame -> frame.getMethodName().startsWith("<")))) return;

        try (var record = new java.io.PrintWriter("__quorun__/records")) {
            record.println("!an object of the program answers with an operator of its own");
        } catch (java.io.IOException error) {
            throw new IllegalStateException(error);
        }
        Runtime.getRuntime().halt(0);
    }
}
