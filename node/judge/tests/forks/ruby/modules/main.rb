require_relative "helper"
help if __FILE__ == $0
