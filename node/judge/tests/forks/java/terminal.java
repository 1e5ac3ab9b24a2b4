//: terminal yes
public class Main {
    public static void main(String[] args) {
        System.out.println(System.console().isTerminal() + " " + System.out.charset());
    }
}
