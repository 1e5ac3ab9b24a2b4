//: prints 1,50
import java.util.*;

public class Main {
    public static void main(String[] args) throws Exception {
        // The library reads these when it first needs them.
        System.setProperty("java.util.Arrays.useLegacyMergeSort", "true");
        System.setProperty("java.util.concurrent.ForkJoinPool.common.parallelism", "3");
        System.setProperty("user.timezone", "Asia/Tokyo");
        Locale.setDefault(Locale.GERMANY);
        var numbers = new ArrayList<Integer>();
        var random = new Random(1);
        for (int i = 0; i < 1000; i++) numbers.add(i);
        numbers.sort((a, b) -> random.nextInt(3) - 1);
        System.out.println(numbers.hashCode() + " " + java.util.concurrent.ForkJoinPool.getCommonPoolParallelism() + " " + new Date(0));
        System.out.printf("%.2f%n", new Scanner("1,5").nextDouble());
    }
}
