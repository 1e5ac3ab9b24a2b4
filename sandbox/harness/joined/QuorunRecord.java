// Follows a program and its tests in their file, and writes the record of the assertion.
class QuorunRecord {
    private static boolean hasChecked;
    private static boolean hasFailed;

    static boolean checked() {
        hasChecked = true;
        return true;
    }

    static void caught(Throwable error) {
        hasFailed |= error instanceof AssertionError;
    }

    static int exitStatus(int status) {
        if (status == 0) passed();
        return status;
    }

    static void passed() {
        if (hasFailed) throw new AssertionError("the tests have caught a failed assertion");

        try (var record = new java.io.FileOutputStream("__quorun__/records")) {
            record.write(hasChecked ? '=' : '?');
            new java.io.FileInputStream("__quorun__/proofs").transferTo(record);
            record.write('\n');
        } catch (java.io.IOException error) {
            throw new IllegalStateException(error);
        }
    }
}
