import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import org.apache.zookeeper.KeeperException.Code;
import org.apache.zookeeper.Watcher.Event.KeeperState;
import org.apache.zookeeper.ZooKeeper;

/**
 * What the client reports when the server ends its connection. Prints a line for each scenario: the
 * outcome, and the milliseconds that it took. Arguments: HOST:PORT SCENARIO...
 */
public final class Endings {
    /** Requests that a busy client queues after the one that fails. */
    private static final int BURST = 200;

    private final BlockingQueue<KeeperState> states = new LinkedBlockingQueue<>();
    private final String address;
    private final ZooKeeper client;

    private Endings(String address, long session, byte[] password) throws Exception {
        this.address = address;
        client = new ZooKeeper(address, 60_000, e -> states.add(e.getState()), session, password);
    }

    private static <T> T next(BlockingQueue<T> queue) throws InterruptedException {
        return queue.poll(60, TimeUnit.SECONDS);
    }

    private BlockingQueue<Code> read(int count) {
        BlockingQueue<Code> codes = new LinkedBlockingQueue<>();
        for (int i = 0; i < count; i++) {
            client.exists("/", false, (rc, path, context, stat) -> codes.add(Code.get(rc)), null);
        }
        return codes;
    }

    private Object run(String scenario) throws Exception {
        int burst = scenario.endsWith("-busy") ? BURST : 0;
        if (scenario.startsWith("read")) {
            return next(read(1 + burst));
        }
        KeeperState first = next(states);
        if (first != KeeperState.SyncConnected) {
            return first;
        }
        if (scenario.startsWith("addauth")) {
            client.addAuthInfo("unknown", new byte[1]);
            read(burst);
        } else if (scenario.equals("close")) {
            client.close();
        } else if (scenario.equals("resume-closed")) {
            byte[] password = client.getSessionPasswd();
            client.close();
            return next(new Endings(address, client.getSessionId(), password).states);
        } else if (!scenario.equals("wait")) {
            throw new IllegalArgumentException(scenario);
        }
        return next(states);
    }

    public static void main(String[] args) throws Exception {
        for (int i = 1; i < args.length; i++) {
            long start = System.nanoTime();
            Endings endings = new Endings(args[0], 0, new byte[16]);
            Object outcome = endings.run(args[i]);
            System.out.println(outcome + " " + (System.nanoTime() - start) / 1_000_000);
            endings.client.close();
        }
        System.exit(0);
    }
}
