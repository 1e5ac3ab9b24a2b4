//: prints instance
void main() {
    IO.println("instance");
}
