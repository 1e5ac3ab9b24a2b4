console.log(require("me"),require("#a"))
