//: prints 4999950000
import java.util.concurrent.*;
import java.util.stream.*;

public class Main {
    public static void main(String[] args) throws Exception {
        Thread first = new Thread(() -> System.out.println(Thread.currentThread().getName()));
        first.start();
        first.join();
        System.out.println(Thread.currentThread());
        try (var pool = Executors.newVirtualThreadPerTaskExecutor()) {
            System.out.println(pool.submit(() -> LongStream.range(0, 100_000).parallel().sum()).get());
        }
        // The process ends only with its last thread.
        Thread main = Thread.currentThread();
        new Thread(() -> {
            try {
                main.join();
            } catch (InterruptedException error) {
                return;
            }
            System.out.println("last");
        }).start();
    }
}
