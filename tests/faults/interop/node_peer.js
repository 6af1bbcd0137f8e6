// Relay messages through zeromq.js 6: node_peer.js PACKAGE ROLE ADDRESS.
// peers.py describes the lines on standard input and output.
const readline = require("node:readline");

async function printLastFrame(socket) {
  console.log((await socket.receive()).at(-1).toString("hex"));
}

async function main(directory, role, address) {
  const zmq = require(directory);
  const isWorker = role === "worker";
  const socket = isWorker ? new zmq.Reply() : new zmq.Request();
  await (isWorker ? socket.bind(address) : socket.connect(address));
  console.log(`zeromq.js ${require(`${directory}/package.json`).version}`);
  if (isWorker) await printLastFrame(socket);
  for await (const line of readline.createInterface({ input: process.stdin })) {
    await socket.send(Buffer.from(line, "hex"));
    await printLastFrame(socket);
  }
}

main(...process.argv.slice(2));
