//: open_files 30
//: processes 40
//: file_kb 10
//: prints File too large
public class Main {
    public static void main(String[] args) throws Exception {
        try (var file = new java.io.FileOutputStream("x")) {
            file.write(new byte[20_000]);
        } catch (java.io.IOException error) {
            System.out.println(error.getMessage());
        }
        var files = new java.util.ArrayList<Object>();
        try {
            while (true) files.add(new java.io.FileInputStream("x"));
        } catch (java.io.IOException error) {
            // The JVM opens files of its own now and then.
            System.out.println(files.size() > 20 && files.size() < 30);
        }
    }
}
