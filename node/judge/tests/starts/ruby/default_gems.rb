# Each file of a default gem leads to the gem that RubyGems finds when it reads them all.
found = Gem.instance_variable_get(:@path_to_default_spec_map).dup
Gem.instance_variable_set(:@path_to_default_spec_map, all = {})
Gem::Specification.load_defaults
other = all.reject { |file, gem| found[file].equal?(gem) }
puts "#{all.size} files, #{other.size} differ"
raise "differ: #{other.keys}" if all.size < 100 || other.any?
p found["no/such/file"]
