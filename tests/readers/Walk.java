// SPDX-License-Identifier: Apache-2.0
// For each directory on standard input, prints one line with the files that File.list finds below it, or "error".
import java.io.BufferedReader;
import java.io.File;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.file.Files;
import java.nio.file.attribute.BasicFileAttributes;

public class Walk {
    static String walk(File top, String path) throws IOException {
        File file = new File(top, path);
        if (!Files.readAttributes(file.toPath(), BasicFileAttributes.class).isDirectory()) {
            return path + " ";
        }
        String[] names = file.list();
        if (names == null) {
            throw new IOException(path);
        }
        StringBuilder found = new StringBuilder();
        for (String name : names) {
            found.append(walk(top, path + "/" + name));
        }
        return found.toString();
    }

    public static void main(String[] arguments) throws IOException {
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
        for (String top; (top = input.readLine()) != null;) {
            try {
                System.out.println(walk(new File(top), "."));
            } catch (IOException e) {
                System.out.println("error");
            }
        }
    }
}
