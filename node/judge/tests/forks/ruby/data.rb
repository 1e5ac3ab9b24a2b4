p DATA.lineno, DATA.pos, DATA.path, DATA.fileno, DATA.external_encoding, DATA.close_on_exec?, DATA.read
__END__
ä
