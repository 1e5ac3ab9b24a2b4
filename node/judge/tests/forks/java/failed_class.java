public class Main {
    static final int NUMBER = Integer.parseInt("x");

    public static void main(String[] args) throws Exception {
        System.out.println(NUMBER);
    }
}
