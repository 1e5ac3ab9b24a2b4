#: outputs left.txt
at_exit { p $!.status }
END { puts "end" }
KEPT = Object.new
ObjectSpace.define_finalizer(KEPT, proc { puts "finalized" })
File.open("left.txt", "w").write("not closed")
exit 7
