counter = 1
begin
  { first: 1 }.fetch(:frist)
rescue KeyError => error
  puts error.message, error.detailed_message
end
at_exit { puts "the end" }
1.time { puts countr }
