const lines = require("fs").readFileSync(0, "utf8").trim().split("\n");
let sum = 0;
for (const line of lines) {
  sum += Number(line);
  console.log(String(sum));
}
