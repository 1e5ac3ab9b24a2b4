//: stack_kb 8192
public class Main {
    static int endless() {
        return endless() + 1;
    }

    public static void main(String[] args) {
        Runtime.getRuntime().addShutdownHook(new Thread(() -> System.out.println("shutdown")));
        try {
            endless();
        } catch (StackOverflowError error) {
            System.out.println(args[0]);
        }
    }
}
