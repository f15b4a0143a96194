// SPDX-License-Identifier: Apache-2.0
import java.io.FileOutputStream;
import java.io.PrintWriter;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardCopyOption;

/** The Java programs of the differential test. The JVM handles SIGTERM by exiting with status 143. */
public class Jobs {
    static final String RUN = System.getenv("N"), ENDING = System.getenv("ENDING");

    static void stop() throws Exception {
        if (ENDING.equals("failure"))
            System.exit(1);
        if (ENDING.startsWith("SIG")) {
            new ProcessBuilder("bash", "-c", "stop").start();
            Thread.sleep(Long.MAX_VALUE);
        }
    }

    static void log() throws Exception {
        PrintWriter log = new PrintWriter("log");
        log.print(RUN.concat(" makes progress\n").repeat(1000));
        log.flush();
        stop();
        log.println("done");
        log.close();
    }

    static void move() throws Exception {
        try (FileOutputStream out = new FileOutputStream("out.part")) {
            out.write(new byte[10000]);
            stop();
            out.write(RUN.getBytes());
        }
        Files.move(Path.of("out.part"), Path.of("out"), StandardCopyOption.ATOMIC_MOVE);
    }

    public static void main(String[] arguments) throws Exception {
        if (arguments[0].equals("log"))
            log();
        else
            move();
    }
}
