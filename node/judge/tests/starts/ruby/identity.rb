p __FILE__, $0, ARGV, $PROGRAM_NAME, __dir__, RUBY_DESCRIPTION, $LOAD_PATH, $LOADED_FEATURES
p Object.constants.sort, Kernel.private_instance_methods(false).sort, global_variables.sort
p RubyVM::InstructionSequence.methods(false).sort, GC.enable, STDOUT.sync, Thread.list.size
p Gem.loaded_specs.keys, Gem::VERSION, NameError.ancestors, TypeError.ancestors
