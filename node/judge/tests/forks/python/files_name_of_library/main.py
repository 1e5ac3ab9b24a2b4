import turtle
turtle.forward(1)
