module.exports = { parent: module.parent.id, file: __filename };
