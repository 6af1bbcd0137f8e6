import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.util.HexFormat;
import org.zeromq.ZMQ;

/** Relay messages through JeroMQ: JavaPeer ROLE ADDRESS. peers.py describes input and output. */
public class JavaPeer {
    public static void main(String[] arguments) throws IOException {
        boolean isWorker = arguments[0].equals("worker");
        ZMQ.Socket socket = ZMQ.context(1).socket(isWorker ? ZMQ.REP : ZMQ.REQ);
        if (isWorker) socket.bind(arguments[1]);
        else socket.connect(arguments[1]);
        System.out.println("JeroMQ, like libzmq " + ZMQ.getVersionString());
        if (isWorker) printLastFrame(socket);
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null; ) {
            socket.send(HexFormat.of().parseHex(line), 0);
            printLastFrame(socket);
        }
        System.exit(0);
    }

    private static void printLastFrame(ZMQ.Socket socket) {
        byte[] frame = socket.recv(0);
        while (socket.hasReceiveMore()) frame = socket.recv(0);
        System.out.println(HexFormat.of().formatHex(frame));
    }
}
