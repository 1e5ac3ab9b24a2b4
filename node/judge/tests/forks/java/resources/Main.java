public class Main {
    public static void main(String[] args) throws Exception {
        Main.class.getResourceAsStream("data.txt").transferTo(System.out);
        System.exit(3);
    }
}
