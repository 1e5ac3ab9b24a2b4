def deep(n) = n.zero? ? 0 : [n].sum { deep(n - 1) + 1 }
def endless = ($depth += 1; endless)
$depth = 0
p deep(20_000)
begin
  endless
rescue SystemStackError
  p $!, $depth
end
