import java.util.Scanner;

public class Main {
    public static void main(String[] args) {
        Scanner numbers = new Scanner(System.in);
        long sum = 0;
        while (numbers.hasNextLong()) {
            sum += numbers.nextLong();
            System.out.println(sum);
        }
    }
}
