require "json"
require "set"
require "csv"
require "time"
require "minitest"
require "bigdecimal/util"
p JSON.generate({ a: 1 }), CSV.parse_line("a,b"), Time.parse("2020-01-01 00:00 UTC").iso8601, "1.5".to_d, Minitest::VERSION
p Gem.loaded_specs.map { |name, gem| [name, gem.version.to_s] }, Gem::Specification.map(&:full_name).sort
gem "json", ">= 2"
require "no/such/library"
