p $LOAD_PATH, $LOADED_FEATURES, global_variables.sort, Object.constants.sort, Gem.path, Gem.loaded_specs.keys, GC.enable
p Thread.list.size, Encoding.default_external, Encoding.default_internal, $VERBOSE, $?, $!, $_, RubyVM::DEFAULT_PARAMS
[STDIN, STDOUT, STDERR].each { |io| p [io, io.sync, io.tty?, io.fileno, io.external_encoding, io.stat.ftype, io.close_on_exec?] }
