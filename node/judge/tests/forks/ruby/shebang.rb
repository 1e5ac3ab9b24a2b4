#!/usr/bin/env ruby
# encoding: iso-8859-1
# frozen_string_literal: true
p __LINE__, $., "".encoding, "".frozen?, DATA.lineno, DATA.read
__END__
text
