import java.io.*;
import java.math.BigDecimal;
import java.math.BigInteger;
import java.math.RoundingMode;
import java.text.DecimalFormat;
import java.util.*;
import java.util.stream.*;

/** Loads the classes that small programs commonly use, so that the image's archives hold them. */
public class Main {
    record Pair(int number, String text) {}

    interface Shape { double area(); }

    public static void main(String[] args) throws Exception {
        read();
        print(1, 2, 0.5, 'c', "text");
        collections();
        streams();
        language();
    }

    static InputStream input() {
        return new ByteArrayInputStream("1 2 3.5 a b\nc\n".getBytes());
    }

    static void read() throws IOException {
        String line = new BufferedReader(new InputStreamReader(input())).readLine();
        Double.parseDouble(new StringTokenizer(line).nextToken());
        line.replaceAll("[^a-z0-9 ]", "").split("\\s+");
        new StreamTokenizer(new InputStreamReader(new DataInputStream(input()))).nextToken();
        try (Scanner scanner = new Scanner(input())) {
            if (scanner.hasNextInt()) scanner.nextInt();
            if (scanner.hasNextLong()) scanner.nextLong();
            if (scanner.hasNextDouble()) scanner.nextDouble();
            if (scanner.hasNext()) scanner.next();
            while (scanner.hasNextLine()) scanner.nextLine();
        }
    }

    /** Each combination of types in a concatenation needs method handles of its own. */
    static void print(int small, long large, double real, char letter, String text) {
        PrintWriter out = new PrintWriter(new BufferedWriter(new OutputStreamWriter(System.out)));
        out.println(small + " ");
        out.println(large + " ");
        out.println(real + " ");
        out.println(text + " ");
        out.println(text + letter);
        out.println(small + " " + small);
        out.println(small + " " + large);
        out.println(small + " " + text);
        out.println(large + " " + large);
        out.println(text + " " + small);
        out.println(text + " " + text);
        out.println(small + " " + small + " " + small);
        out.println(new DecimalFormat("0.00").format(real));
        out.println(new BigDecimal(BigInteger.TEN.pow(30)).divide(BigDecimal.TWO, 2, RoundingMode.HALF_UP));
        out.flush();
        System.out.printf("%d %.2f %s %5d|%-5s|%x%n", small, real, text, large, text, small);
    }

    static void collections() {
        Map<Integer, List<Integer>> groups = new TreeMap<>();
        Map<Integer, Integer> counts = new HashMap<>();
        List<Integer> numbers = new ArrayList<>(Arrays.asList(3, 1, new Random().nextInt(9)));
        for (int number : numbers) {
            groups.computeIfAbsent(number, key -> new LinkedList<>()).add(number);
            counts.merge(number, 1, Integer::sum);
        }
        System.out.println(List.of(groups, groups.values(), counts, counts.values(), new LinkedHashMap<>(counts)));
        System.out.println(List.of(new HashSet<>(numbers), new TreeSet<>(numbers), new ArrayDeque<>(numbers)));
        System.out.println(List.of(new LinkedHashSet<>(numbers), new Stack<>(), new BitSet()));

        PriorityQueue<int[]> queue = new PriorityQueue<>(Comparator.comparingInt(edge -> edge[0]));
        queue.add(new int[] {1});
        queue.add(new int[] {0, 2});
        Arrays.sort(queue.poll());
        Collections.sort(numbers);
        numbers.sort(Comparator.reverseOrder());
        numbers.sort(Comparator.comparingLong(Integer::longValue).reversed().thenComparing(counts::get));
    }

    static void streams() {
        int[] numbers = Arrays.stream("3 1 2".split(" ")).mapToInt(Integer::parseInt).toArray();
        List<Integer> boxed = Arrays.stream(numbers).boxed().collect(Collectors.toList());
        System.out.println(Arrays.stream(numbers).max().getAsInt());
        System.out.println(IntStream.range(0, 3).map(i -> numbers[i]).filter(x -> x > 1).sum());
        System.out.println(boxed.stream().mapToLong(x -> x).sum());
        System.out.println(Stream.of(boxed).flatMap(List::stream).distinct().sorted().toList());
        System.out.println(boxed.stream().filter(x -> x > 1).map(String::valueOf).collect(Collectors.joining(",")));
        boxed.stream()
            .collect(Collectors.groupingBy(x -> x % 2, TreeMap::new, Collectors.counting()))
            .entrySet().stream()
            .sorted(Map.Entry.comparingByValue())
            .limit(2)
            .forEach(System.out::println);
    }

    static void language() throws InterruptedException {
        Shape shape = () -> 1.5;
        System.out.println(new HashSet<>(List.of(new Pair(1, "a"), new Pair(1, "a"))));
        Thread thread = new Thread(() -> System.out.println(Math.sqrt(shape.area())));
        thread.start();
        thread.join();
        try {
            throw new IllegalStateException("x");
        } catch (IllegalStateException e) {
            System.out.println(switch (e.getMessage()) { case "x" -> 1; default -> 2; });
        }
    }
}
