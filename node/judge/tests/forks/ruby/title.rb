$0 = "other"
ENV["ADDED"] = "1"
p $0, File.read("/proc/self/cmdline").split("\0")[0].strip, `env`
