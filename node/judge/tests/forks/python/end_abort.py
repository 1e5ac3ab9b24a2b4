import os
os.abort()
