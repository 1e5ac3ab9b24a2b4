#: stack_kb 1024
def endless = [1].each { endless }
begin
  endless
rescue SystemStackError
  p $!, Process.getrlimit(:STACK)
end
