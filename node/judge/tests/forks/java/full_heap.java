//: memory_kb 131072
//: prints full
public class Main {
    public static void main(String[] args) throws Exception {
        var kept = new java.util.ArrayList<int[]>();
        try {
            while (true) kept.add(new int[100_000]);
        } catch (OutOfMemoryError error) {
            kept = null;
            System.out.println("full");
        }
        System.exit(5);
    }
}
