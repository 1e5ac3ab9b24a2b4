//: prints shutdown
public class Main {
    public static void main(String[] args) throws Exception {
        Runtime.getRuntime().addShutdownHook(new Thread(() -> System.out.println("shutdown")));
        new ProcessBuilder("sh", "-c", "kill $PPID").start();
        Thread.sleep(60_000);
    }
}
