// one_frame_worker.py for Node: node one_frame_worker.js ADDRESS WORD.
const fs = require("node:fs");
const { decode, encode } = require("@msgpack/msgpack");
const zmq = require("zeromq");

async function main(address, word) {
  const socket = new zmq.Reply();
  await socket.bind(address);
  for await (const [message] of socket) {
    const request = decode(message);
    if (request.hold === undefined) {
      await socket.send(encode(request === word ? word.toUpperCase() : null));
    } else if (fs.existsSync(request.hold)) {
      await socket.send(encode("taken over"));
    } else {
      fs.writeFileSync(request.hold, `${process.pid}\n`);
      await new Promise(() => setInterval(() => {}, 1000));
    }
  }
}

main(...process.argv.slice(2));
