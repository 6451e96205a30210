import java.util.ArrayList;
import java.util.List;
import java.util.Scanner;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.Callable;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.api.CuratorEvent;
import org.apache.curator.framework.recipes.cache.CuratorCache;
import org.apache.curator.framework.recipes.leader.LeaderLatch;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.framework.state.ConnectionState;
import org.apache.curator.retry.RetryNTimes;
import org.apache.zookeeper.AddWatchMode;
import org.apache.zookeeper.KeeperException.Code;
import org.apache.zookeeper.KeeperException.ConnectionLossException;
import org.apache.zookeeper.Watcher;

/**
 * Curator clients that must not notice a failover: one for each address in the arguments, without
 * retries. The input line `advance` waits for progress, and `finish` checks the totals. Both print
 * `ok`. Any error or change of connection state exits the process: with 4 for a disconnect.
 */
public final class Failover {
    private static final int SECONDS = 60;
    private static final int BATCH = 16;
    private static final AtomicInteger LOCK_HOLDERS = new AtomicInteger();
    private static final List<Client> CLIENTS = new ArrayList<>();
    private static volatile boolean stopping;
    private static volatile boolean closing;

    public static void main(String[] addresses) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> fail(error));
        for (String address : addresses) {
            CLIENTS.add(new Client(address));
        }
        CuratorFramework first = CLIENTS.get(0).curator;
        first.create().forPath("/turns", "0".getBytes());
        // The recipes would create containers, which the server deletes at an arbitrary time.
        for (String path : List.of("/latch", "/mutex", "/pipelined")) {
            first.create().forPath(path);
        }
        for (Client client : CLIENTS) {
            client.subscribe();
            check(CLIENTS.get(0).latch.await(SECONDS, TimeUnit.SECONDS), "the first client leads");
        }
        for (Client client : CLIENTS) {
            client.repeat(client::takeTurn);
        }
        CLIENTS.get(0).repeat(CLIENTS.get(0)::writeBatch);
        for (Scanner input = new Scanner(System.in); input.hasNextLine(); ) {
            if (input.nextLine().equals("advance")) {
                advance();
            } else {
                finish();
            }
            System.out.println("ok");
        }
    }

    private static void advance() throws Exception {
        for (Client client : CLIENTS) {
            int turns = client.turns.get() + 2;
            int version = CLIENTS.get(0).written.get() + BATCH;
            await("turns", () -> client.turns.get() >= turns);
            await("the cache", () -> client.cached.get() >= version);
            check(client.latch.hasLeadership() == (client == CLIENTS.get(0)), "the same leader");
        }
    }

    private static void finish() throws Exception {
        stopping = true;
        int turns = 0;
        for (Client client : CLIENTS) {
            for (Thread thread : client.threads) {
                thread.join();
            }
            turns += client.turns.get();
        }
        int written = CLIENTS.get(0).written.get();
        for (Client client : CLIENTS) {
            await("the last version", () -> client.cached.get() == written);
            await("one event for each write", () -> client.events.get() == written);
            int total = turns;
            await("an exact count of turns", () -> client.readTurns() == total);
        }
        closing = true;
        CLIENTS.forEach(client -> client.curator.close());
        System.err.println(turns + " turns and " + written + " pipelined writes by Curator");
    }

    private static final class Client {
        final CuratorFramework curator;
        final LeaderLatch latch;
        final InterProcessMutex mutex;
        final List<Thread> threads = new ArrayList<>();
        final AtomicInteger turns = new AtomicInteger();
        final AtomicInteger written = new AtomicInteger();
        final AtomicInteger cached = new AtomicInteger();
        final AtomicInteger events = new AtomicInteger();

        Client(String address) throws Exception {
            // The ensemble tracker would move the client to other servers.
            curator = CuratorFrameworkFactory.builder().connectString(address).ensembleTracker(false)
                    .sessionTimeoutMs(40000).retryPolicy(new RetryNTimes(0, 0)).build();
            curator.getConnectionStateListenable().addListener((c, state) -> {
                if (state == ConnectionState.SUSPENDED) {
                    fail(new ConnectionLossException());
                }
                check(state == ConnectionState.CONNECTED, address + " is not " + state);
            });
            curator.getUnhandledErrorListenable().addListener((message, error) -> {
                // A recipe may react to the end of another client's session while its own closes.
                if (!closing) {
                    fail(error);
                }
            });
            curator.start();
            check(curator.blockUntilConnected(SECONDS, TimeUnit.SECONDS), "connected");
            latch = new LeaderLatch(curator, "/latch", address);
            mutex = new InterProcessMutex(curator, "/mutex");
        }

        void subscribe() throws Exception {
            await("the znode", () -> curator.checkExists().forPath("/pipelined") != null);
            Watcher counter = event -> {
                if (event.getType() == Watcher.Event.EventType.NodeDataChanged) {
                    events.incrementAndGet();
                }
            };
            curator.watchers().add().withMode(AddWatchMode.PERSISTENT_RECURSIVE)
                    .usingWatcher(counter).forPath("/pipelined");
            CuratorCache cache = CuratorCache.build(curator, "/pipelined");
            cache.listenable().addListener((type, before, after) -> {
                int version = after.getStat().getVersion();
                check(cached.getAndSet(version) <= version, "the cache never goes backwards");
            });
            cache.start();
            latch.start();
        }

        void repeat(Callable<Void> step) {
            Thread thread = new Thread(() -> {
                try {
                    while (!stopping) {
                        step.call();
                        Thread.sleep(10);
                    }
                } catch (Exception error) {
                    fail(error);
                }
            });
            threads.add(thread);
            thread.start();
        }

        /** Increments a counter that only the mutex protects. */
        Void takeTurn() throws Exception {
            mutex.acquire();
            check(LOCK_HOLDERS.incrementAndGet() == 1, "one lock holder");
            curator.setData().forPath("/turns", Integer.toString(readTurns() + 1).getBytes());
            turns.incrementAndGet();
            LOCK_HOLDERS.decrementAndGet();
            mutex.release();
            return null;
        }

        int readTurns() throws Exception {
            return Integer.parseInt(new String(curator.getData().forPath("/turns")));
        }

        Void writeBatch() throws Exception {
            BlockingQueue<CuratorEvent> replies = new LinkedBlockingQueue<>();
            for (int i = 0; i < BATCH; i++) {
                curator.setData().withVersion(written.get() + i)
                        .inBackground((c, reply) -> replies.add(reply)).forPath("/pipelined");
            }
            for (int i = 0; i < BATCH; i++) {
                CuratorEvent reply = replies.poll(SECONDS, TimeUnit.SECONDS);
                if (reply != null && reply.getResultCode() == Code.CONNECTIONLOSS.intValue()) {
                    throw new ConnectionLossException();
                }
                check(reply != null && reply.getResultCode() == 0, "success: " + reply);
                check(reply.getStat().getVersion() == written.incrementAndGet(), "writes in order");
            }
            return null;
        }
    }

    private static void await(String what, Callable<Boolean> condition) throws Exception {
        long end = System.nanoTime() + TimeUnit.SECONDS.toNanos(SECONDS);
        while (!condition.call()) {
            check(System.nanoTime() < end, what);
            Thread.sleep(10);
        }
    }

    private static void check(boolean holds, String what) {
        if (!holds) {
            fail(new AssertionError("Expected: " + what));
        }
    }

    /** Curator would catch an exception that a listener throws. */
    private static synchronized void fail(Throwable error) {
        error.printStackTrace();
        Runtime.getRuntime().halt(error instanceof ConnectionLossException ? 4 : 1);
    }
}
