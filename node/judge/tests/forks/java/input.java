//: stdin 3 4\nä\n
public class Main {
    record Pair(int a, int b) {}

    public static void main(String[] args) throws Exception {
        System.out.println(System.in.available());
        var in = new java.util.Scanner(System.in);
        System.out.println(new Pair(in.nextInt(), in.nextInt()) + in.next() + in.hasNext());
    }
}
