import java.util.Map;
import java.util.Scanner;
import java.util.Set;
import java.util.TreeMap;
import java.util.TreeSet;
import java.util.concurrent.Callable;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLong;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.cache.CuratorCache;
import org.apache.curator.framework.recipes.cache.CuratorCacheListener;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.framework.state.ConnectionState;
import org.apache.curator.retry.RetryForever;
import org.apache.zookeeper.KeeperException.NoAuthException;
import org.apache.zookeeper.WatchedEvent;
import org.apache.zookeeper.Watcher;

/**
 * An application that watches and caches the whole tree, holds a lock, and writes. Its argument is
 * the connect string. It answers each line of input with some lines and `ok`:
 *
 * <ul>
 *   <li>`servers CONNECT_STRING` changes the servers.
 *   <li>`report` prints the longest wait for a write, and the events, since the last report.
 * </ul>
 *
 * If it loses its session, its lock or a write, it prints `failed` and the reason, and exits.
 */
public final class Application {
    private static final String COUNTER = "/application/counter";
    private static final String LOCK = "/application/locks/job";
    private static final int SESSION_TIMEOUT_MS = 30_000;
    private static final int TIMEOUT_SECONDS = 60;
    private static final int WRITE_INTERVAL_MS = 100;
    /** Keeps the record of a flood from filling the heap. */
    private static final int MAX_PATHS = 1000;

    private final CuratorFramework curator;
    private final CuratorCache cache;
    private final Map<String, Set<String>> events = new TreeMap<>();
    private final AtomicLong longestWaitMs = new AtomicLong();
    private volatile int version = -1;
    private volatile long writes;
    private String lockPath;

    public static void main(String[] arguments) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> fail(error.toString()));
        Application application = new Application(arguments[0]);
        application.start();
        System.out.println("ok");
        for (Scanner input = new Scanner(System.in); input.hasNextLine(); ) {
            String[] words = input.nextLine().split(" ");
            if (words[0].equals("servers")) {
                application.use(words[1]);
            } else {
                application.report();
            }
            System.out.println("ok");
        }
        // Releases the lock for the next process.
        application.curator.getZookeeperClient().getZooKeeper().close();
        Runtime.getRuntime().halt(0);
    }

    private Application(String servers) {
        curator = CuratorFrameworkFactory.builder()
                .connectString(servers)
                .ensembleTracker(false)
                .sessionTimeoutMs(SESSION_TIMEOUT_MS)
                .authorization("digest", "application:test".getBytes())
                .retryPolicy(new RetryForever(WRITE_INTERVAL_MS))
                .build();
        cache = CuratorCache.builder(curator, "/").withExceptionHandler(error -> {
            // The tree also has the znodes of other users.
            if (!(error instanceof NoAuthException)) {
                System.err.println("The cache reports " + error);
            }
        }).build();
    }

    private void start() throws Exception {
        curator.getConnectionStateListenable().addListener((client, state) -> {
            if (state == ConnectionState.LOST) {
                fail("lost its session");
            }
        });
        curator.start();
        InterProcessMutex lock = new InterProcessMutex(curator, LOCK);
        if (!lock.acquire(TIMEOUT_SECONDS, TimeUnit.SECONDS)) {
            fail("could not take its lock");
        }
        lockPath = lock.getParticipantNodes().iterator().next();
        curator.watchers().add().usingWatcher((Watcher) this::record).forPath("/");
        CountDownLatch loaded = new CountDownLatch(1);
        cache.listenable().addListener(
                CuratorCacheListener.builder().forInitialized(loaded::countDown).build());
        cache.start();
        await("its cache", () -> loaded.getCount() == 0);
        new Thread(this::write).start();
    }

    /** The client notices that it has closed its socket only at its next request or ping. */
    private void use(String servers) throws Exception {
        curator.getZookeeperClient().getZooKeeper().updateServerList(servers);
        curator.checkExists().inBackground().forPath(COUNTER);
    }

    private void record(WatchedEvent event) {
        String path = event.getPath();
        synchronized (events) {
            if (path != null && !path.equals(COUNTER) && events.size() < MAX_PATHS) {
                events.computeIfAbsent(path, it -> new TreeSet<>()).add(event.getType().name());
            }
        }
    }

    private void write() {
        try {
            while (true) {
                long start = System.nanoTime();
                int next = curator.setData().forPath(COUNTER, new byte[0]).getVersion();
                longestWaitMs.accumulateAndGet((System.nanoTime() - start) / 1_000_000, Math::max);
                if (next <= version) {
                    fail("lost a write");
                }
                version = next;
                writes++;
                Thread.sleep(WRITE_INTERVAL_MS);
            }
        } catch (Exception error) {
            fail("could not write: " + error);
        }
    }

    /** Waits for a write that began after the call, since its event follows all earlier ones. */
    private void report() throws Exception {
        long before = writes;
        await("a write", () -> writes >= before + 2);
        int written = version;
        await("its cache", () -> cache.get(COUNTER).get().getStat().getVersion() >= written);
        if (curator.checkExists().forPath(lockPath) == null) {
            fail("lost its lock");
        }
        System.out.println("waited " + longestWaitMs.getAndSet(0));
        synchronized (events) {
            events.forEach((path, types) ->
                    System.out.println("event " + String.join(",", types) + " " + path));
            events.clear();
        }
    }

    private static void await(String what, Callable<Boolean> condition) throws Exception {
        long deadline = System.nanoTime() + TimeUnit.SECONDS.toNanos(TIMEOUT_SECONDS);
        while (!condition.call()) {
            if (System.nanoTime() > deadline) {
                fail("waited " + TIMEOUT_SECONDS + " s for " + what);
            }
            Thread.sleep(10);
        }
    }

    private static void fail(String reason) {
        System.out.println("failed " + reason);
        Runtime.getRuntime().halt(1);
    }
}
