puts "never printed"
def open
  if true
end
