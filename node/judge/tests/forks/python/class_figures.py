#: prints 1 2 ['figure-1.png', 'figure-2.png']
import glob
import matplotlib.pyplot as plt
plt.plot([1, 4, 9])
plt.show()
first = len(plt.gca().lines)
plt.plot([1, 2])
plt.plot([2, 1])
plt.show()
plt.show()
print(first, len(plt.gca().lines), sorted(glob.glob("*.png")))
