//: file_kb 10
//: prints EFBIG
try { require('fs').writeFileSync('x', Buffer.alloc(20000)); } catch (error) { console.log(error.code); }
