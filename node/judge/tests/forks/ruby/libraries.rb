%w[json set bigdecimal prime securerandom time].each { require _1 }
srand 1
puts JSON.generate([Set[1].to_a, Prime.first(3), rand(100), SecureRandom.hex.size, Time.at(0).iso8601])
p Array.new(300_000) { _1.to_s }.sum(&:size)
