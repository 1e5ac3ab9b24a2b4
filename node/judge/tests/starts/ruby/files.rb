require_relative "helper"
$LOAD_PATH.unshift(__dir__)
p require("helper"), Helper.greet, gets, $stdin.read, DATA.read
Helper.fail
__END__
text behind the program
