def help = raise("from #{__FILE__}")
