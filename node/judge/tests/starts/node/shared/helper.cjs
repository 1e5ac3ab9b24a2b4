exports.greet = (name) => `hello ${name} from ${require('path').basename(module.parent?.filename ?? 'a module')}`;
