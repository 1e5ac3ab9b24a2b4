//: stack_kb 1024
//: prints RangeError
const endless = () => 1 + endless();
try { endless(); } catch (error) { console.log(error.name); }
