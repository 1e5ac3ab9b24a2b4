module Helper
  def self.greet = "hello from #{File.basename(__FILE__)}"
  def self.fail = raise(ArgumentError, "as asked")
end
