#: args -x --y=1 é --
p ARGV, ARGV.map(&:encoding), ARGV.map(&:frozen?), $0, $0.encoding, $0.frozen?, Process.argv0, __FILE__, __FILE__.encoding, __dir__
p caller(0), caller_locations(0)[0].absolute_path, $., __ENCODING__
