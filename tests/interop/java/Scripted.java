import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.IntConsumer;
import java.util.stream.Stream;
import org.apache.zookeeper.AddWatchMode;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.KeeperException;
import org.apache.zookeeper.Op;
import org.apache.zookeeper.OpResult;
import org.apache.zookeeper.WatchedEvent;
import org.apache.zookeeper.Watcher.Event.KeeperState;
import org.apache.zookeeper.Watcher.WatcherType;
import org.apache.zookeeper.ZooDefs.Ids;
import org.apache.zookeeper.admin.ZooKeeperAdmin;
import org.apache.zookeeper.data.ACL;
import org.apache.zookeeper.data.Id;
import org.apache.zookeeper.data.Stat;

/**
 * Runs the lines of harness/scripted_clients.py through Apache's client, and prints one line for
 * each. rust/scripted.rs does the same through our library.
 */
public final class Scripted {
    private final BlockingQueue<String> events = new LinkedBlockingQueue<>();
    private final ZooKeeperAdmin client;

    private Scripted(List<String> words) throws Exception {
        boolean readOnly = words.contains("read-only");
        client = new ZooKeeperAdmin(words.get(0), number(words.get(1)), this::note, readOnly);
    }

    public static void main(String[] arguments) throws Exception {
        Map<String, Scripted> sessions = new HashMap<>();
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in, UTF_8));
        for (String line; (line = input.readLine()) != null; ) {
            List<String> words = List.of(line.split(" ", -1));
            List<String> rest = words.subList(2, words.size());
            try {
                Object text = "";
                if (words.get(1).equals("connect")) {
                    sessions.put(words.get(0), new Scripted(rest));
                } else {
                    text = sessions.get(words.get(0)).run(words.get(1), rest);
                }
                System.out.println("ok " + text);
            } catch (IllegalArgumentException e) {
                System.out.println("invalid");
            } catch (KeeperException e) {
                System.out.println("error " + e.code().intValue() + failedOperation(e));
            }
        }
    }

    private static String failedOperation(KeeperException e) {
        List<OpResult> results = e.getResults() == null ? List.of() : e.getResults();
        for (int i = 0; i < results.size(); i++) {
            if (((OpResult.ErrorResult) results.get(i)).getErr() != 0) {
                return " at " + i;
            }
        }
        return "";
    }

    private void note(WatchedEvent e) {
        // Our library logs in before it reports the connection.
        if (e.getState() != KeeperState.SaslAuthenticated) {
            String format = "state:%s type:%s path:%s;";
            events.add(format.formatted(e.getState(), e.getType(), e.getPath()));
        }
    }

    private Object run(String name, List<String> list) throws Exception {
        String[] words = list.toArray(new String[0]);
        String path = words.length > 0 ? words[0] : "";
        boolean watch = list.contains("watch");
        Stat stat = new Stat();
        switch (name) {
            case "create":
                CreateMode mode = CreateMode.fromFlag(number(words[2]));
                long ttl = Long.parseLong(words[4]);
                return client.create(path, data(words[1]), acl(words[3]), mode, null, ttl);
            case "exists": return stat(client.exists(path, watch));
            case "get": return value(client.getData(path, watch, stat), stat);
            case "set": return stat(client.setData(path, data(words[1]), number(words[2])));
            case "ls": return sorted(client.getChildren(path, watch, stat).stream()) + stat(stat);
            case "count": return client.getAllChildrenNumber(path);
            case "ephemerals": return sorted(client.getEphemerals(path).stream());
            case "getacl":
                return sorted(client.getACL(path, stat).stream().map(
                    it -> it.getPerms() + ":" + it.getId().getScheme() + ":" + it.getId().getId()));
            case "setacl": return stat(client.setACL(path, acl(words[1]), number(words[2])));
            case "multi": return multi(words);
            case "config": return value(client.getConfig(watch, stat), stat);
            case "whoami":
                return sorted(client.whoAmI().stream().map(
                    it -> it.getAuthScheme() + ":" + it.getUser()));
            case "state": return client.getState().name().replace("_", "").toLowerCase();
            case "timeout": return client.getSessionTimeout();
            case "events": return eventsSoFar();
            case "await": return eventsUntil(path);
            case "delete": client.delete(path, number(words[1])); break;
            case "sync": client.sync(path); break;
            case "addwatch": client.addWatch(path, AddWatchMode.values()[number(words[1])]); break;
            case "unwatch":
                WatcherType type = WatcherType.fromInt(number(words[1]));
                client.removeAllWatches(path, type, list.contains("local"));
                break;
            case "reconfig": client.reconfigure(null, path, null, -1, stat); break;
            case "auth": client.addAuthInfo(words[0], data(words[1])); break;
            case "close": client.close(); break;
            case "repeat": repeat(words); break;
            default: throw new AssertionError("no command " + name);
        }
        return "";
    }

    /** A callback runs after the events that precede its reply. */
    private String eventsSoFar() throws Exception {
        CompletableFuture<Integer> done = new CompletableFuture<>();
        client.sync("/", (code, path, context) -> done.complete(code), null);
        done.get();
        List<String> all = new ArrayList<>();
        events.drainTo(all);
        return String.join("", all);
    }

    private String eventsUntil(String word) throws Exception {
        String text = "";
        while (!text.contains(word)) {
            text = text.concat(events.poll(60, TimeUnit.SECONDS));
        }
        return text;
    }

    private String multi(String[] words) throws Exception {
        StringBuilder text = new StringBuilder();
        for (OpResult result : client.multi(Stream.of(words).map(Scripted::operation).toList())) {
            if (result instanceof OpResult.CreateResult it) {
                text.append(it.getPath());
            } else if (result instanceof OpResult.SetDataResult it) {
                text.append(stat(it.getStat()));
            } else if (result instanceof OpResult.GetDataResult it) {
                text.append(value(it.getData(), it.getStat()));
            } else if (result instanceof OpResult.GetChildrenResult it) {
                text.append(sorted(it.getChildren().stream()));
            } else if (result instanceof OpResult.ErrorResult it) {
                text.append(it.getErr());
            } else {
                text.append("done");
            }
            text.append(';');
        }
        return text.toString();
    }

    /** get or set, PATH, DATA, COUNT, and how many requests may be under way. */
    private void repeat(String[] words) throws Exception {
        boolean isRead = words[0].equals("get");
        String path = words[1];
        byte[] bytes = data(words[2]);
        int window = number(words[4]);
        Semaphore room = new Semaphore(window);
        AtomicInteger failure = new AtomicInteger();
        IntConsumer finish = code -> {
            failure.compareAndSet(0, code);
            room.release();
        };
        for (int left = number(words[3]); left > 0; left--) {
            if (window == 1 && isRead) {
                client.getData(path, false, null);
            } else if (window == 1) {
                client.setData(path, bytes, -1);
            } else if (isRead) {
                room.acquire();
                client.getData(path, false, (code, p, c, data, stat) -> finish.accept(code), null);
            } else {
                room.acquire();
                client.setData(path, bytes, -1, (code, p, c, stat) -> finish.accept(code), null);
            }
        }
        room.acquire(window);
        if (failure.get() != 0) {
            throw KeeperException.create(KeeperException.Code.get(failure.get()));
        }
    }

    private static Op operation(String word) {
        String[] fields = word.split(",", -1);
        String path = fields[1];
        int number = fields.length > 2 ? number(fields[2]) : 0;
        return switch (fields[0]) {
            case "create" -> Op.create(path, data("m"), Ids.OPEN_ACL_UNSAFE, number);
            case "ttl" -> Op.create(path, data("m"), Ids.OPEN_ACL_UNSAFE, 5, number);
            case "delete" -> Op.delete(path, number);
            case "set" -> Op.setData(path, data("m"), number);
            case "check" -> Op.check(path, number);
            case "get" -> Op.getData(path);
            default -> Op.getChildren(path);
        };
    }

    private static int number(String word) {
        return Integer.parseInt(word);
    }

    private static byte[] data(String word) {
        if (word.startsWith("*")) {
            return "x".repeat(number(word.substring(1))).getBytes(UTF_8);
        }
        return word.equals("null") ? null : word.getBytes(UTF_8);
    }

    private static List<ACL> acl(String word) {
        String[] fields = word.split(":", 3);
        List<ACL> list = new ArrayList<>();
        if (fields.length == 3) {
            list.add(new ACL(number(fields[0]), new Id(fields[1], fields[2])));
        }
        return list;
    }

    private static String stat(Stat it) {
        if (it == null) {
            return "null";
        }
        int[] numbers = {
            it.getVersion(), it.getCversion(), it.getAversion(), it.getDataLength(),
            it.getNumChildren()
        };
        return Arrays.toString(numbers) + (it.getEphemeralOwner() != 0);
    }

    private static String value(byte[] data, Stat it) {
        String start = data == null ? "null" : new String(data, 0, Math.min(data.length, 6), UTF_8);
        return start + stat(it);
    }

    private static String sorted(Stream<String> names) {
        return names.sorted().toList().toString();
    }
}
